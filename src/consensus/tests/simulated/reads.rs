//! A read counts only once a majority has answered a call that was made after it began (Raft dissertation 6.4).

use std::sync::atomic::Ordering;

use tokio::time::timeout;

use super::*;

const ROUNDS: u32 = 60;
/// Longer than answers take, and shorter than followers wait for a leader.
const MUTE: Duration = Duration::from_millis(100);

/// The rule at the head of `transport/pipeline.rs`, against openraft itself. Each read begins while appends are under way.
#[tokio::test(start_paused = true)]
async fn answers_to_earlier_appends_confirm_no_read() {
    let mut dice = Dice::new(1);
    let mut cluster = Cluster::new(dice.split(), true);
    for id in cluster.ids() {
        cluster.start(id).await;
    }
    let (user, handles) = (sign_up(&cluster).await, cluster.handles());
    for round in 0..ROUNDS {
        sleep(5 * MUTE).await;
        let leads = until(|| handles.iter().position(|handle| handle.metrics().is_leader)).await;
        let read = || handles[leads].read(|store| query::policy(store));
        read().await.unwrap();
        for entry in 0..=dice.below(3) {
            let command = command::Mkdir { user, at: at(&format!("/{round}-{entry}")), keeps_nothing: false }.into();
            let proposal = Proposal { operation: None, key: None, session: None, command };
            tokio::spawn(cluster.lives().swap_remove(leads).propose(proposal));
            sleep(dice.time(Duration::from_millis(1), Duration::from_millis(8))).await;
        }
        cluster.world.is_mute.store(true, Ordering::Relaxed);
        sleep(Duration::from_millis(1)).await;
        assert!(!matches!(timeout(MUTE, read()).await, Ok(Ok(_))), "nobody was asked in round {round}");
        cluster.world.is_mute.store(false, Ordering::Relaxed);
    }
}
