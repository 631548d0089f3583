//! Reuses what identified a finished resumable upload: its idempotency key, or its path and size.

use std::sync::Arc;

use futures_util::future::join_all;

use super::actor::ClientActor;
use super::resumable::CommittedTusUpload;
use crate::cluster::SimNode;
use crate::machine::SimProcess;
use crate::world::{self, CounterGroup, millis};
use ringmaster_history::operation::{ModelCall, ModelPath, ModelWriteMode};
use ringmaster_protocol::problem::Code;

impl ClientActor {
    /// Uploads a file in one request and deletes it permanently. Then it repeats the upload, or uploads other bytes.
    pub(super) async fn reuse(&mut self, path: ModelPath, mode: ModelWriteMode) {
        let size = self.context.mix.size(&mut self.random).clamp(2, self.context.cluster.scenario.storage.extent_bytes);
        let Some(committed) = self.upload_at_once(path, mode, size).await else { return };
        let delete = ModelCall::Delete { target: path.into(), recursive: false, permanently: true };
        let scenario = &self.context.cluster.scenario;
        if scenario.nodes < 3 || !scenario.has_faults || self.random.u32(..4) == 0 {
            self.perform(delete).await;
            return self.create_again(committed).await;
        }
        // A node that misses both changes still knows the old bytes when a read of the new ones arrives. Random faults
        // seldom fall so exactly, so this is the one fault that the workload causes itself.
        tokio::time::sleep(self.context.cluster.scenario.timers.raft_heartbeat).await;
        let Some((node, process)) = self.pause_follower() else { return };
        let readers: Vec<_> = (0..2).map(|_| Self { nodes: vec![Arc::clone(&node)], ..self.fork() }).collect();
        let mut writer = Self { nodes: self.context.cluster.nodes(), ..self.fork() };
        writer.nodes.retain(|other| other.id != node.id);
        let (replaced, replacement) = tokio::sync::oneshot::channel();
        self.in_background(async move {
            writer.perform(delete).await;
            writer.upload_at_once(path, ModelWriteMode::Create, size).await;
            _ = replaced.send(());
        });
        _ = tokio::time::timeout(self.context.cluster.scenario.timers.election_min, replacement).await;
        let reads =
            readers.into_iter().map(|mut reader| async move { reader.perform(ModelCall::Read(path, None)).await });
        let resume = async {
            tokio::time::sleep(millis(&mut self.random, 1..=30)).await;
            note!(node.machine.name, "resumes");
            process.resume();
        };
        tokio::join!(join_all(reads), resume);
    }

    fn pause_follower(&mut self) -> Option<(Arc<SimNode>, Arc<SimProcess>)> {
        let cluster = &self.context.cluster;
        let (leader, mut followers) = (cluster.leader()?, cluster.nodes());
        followers.retain(|node| node.id != leader.id);
        let node = self.random.choice(followers)?;
        let process = node.machine.process().filter(|process| !process.is_paused())?;
        cluster.waivers.begin_faults();
        world::count(CounterGroup::Fault, "follower paused during a replacement");
        note!(node.machine.name, "is paused while a file is replaced");
        process.pause();
        Some((node, process))
    }

    /// Repeats the creation of a committed upload, sometimes with other bytes. It must not have a second effect.
    pub(super) async fn create_again(&mut self, committed: CommittedTusUpload) {
        let CommittedTusUpload { call, creation: mut request, has_full_body, location, etag } = committed;
        let has_other_bytes = has_full_body && request.body.len() > 1 && self.random.u32(..3) == 0;
        if has_other_bytes {
            request.body = self.other_bytes(&request.body);
        }
        let problem = match self.attempt_again(call, &request).await {
            Some(Ok(_)) if has_other_bytes => "the key was accepted for other bytes".to_owned(),
            Some(Ok(response)) => {
                let (new_location, new_etag) = (response.header("location"), response.header("etag"));
                if new_location == Some(&location) && new_etag.map_or(!has_full_body, |new| new == etag) {
                    return;
                }
                format!("it was {location} with {etag}, and is now {new_location:?} with {new_etag:?}")
            }
            Some(Err(Code::IdempotencyKeyReused)) if has_other_bytes => return,
            // A finished upload accepts no more data, and the response must not suggest that a part was stored.
            Some(Err(Code::AlreadyExists)) if !has_full_body => return,
            Some(Err(code)) => format!("the repetition of a success is refused with {code:?}"),
            None => return,
        };
        self.fail("idempotency", &request, problem);
    }
}
