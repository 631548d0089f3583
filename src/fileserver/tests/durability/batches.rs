//! A disk that fills up during batched puts.

use futures_util::future::join_all;
use ringmaster_protocol::batch::BatchedCopy;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_copies_survive_running_out_of_space_or_inodes_in_a_batch() {
    // In the last case, every second copy has a file of its own.
    for (options, pack_below) in [("16m", PACKED), ("16m", 0), ("64m,nr_inodes=100", 60_000)] {
        let Some(disk) = SmallDisk::mount(options) else { return };
        let directory = FakeDirectory::new();
        let node = directory.node().await;
        let process = Process::start_packing(&directory, &node, disk.0.path(), pack_below).await;
        let (blobs, bytes) = (client(), |id: u128| content(60_000 + id as usize % 2));
        let copy = |id| BatchedCopy { blob_id: BlobId(id), copy_id: CopyId(1), bytes: bytes(id).into() };
        let outcomes = join_all((0..400).map(|id| blobs.put_small(&process.address, copy(id)))).await;
        assert!(outcomes.iter().any(Result::is_ok) && outcomes.iter().any(Result::is_err), "{options}");
        for (id, outcome) in (0..).zip(outcomes) {
            match (outcome, get(&blobs, &process.address, BlobId(id), None).await) {
                (Ok(_) | Err(BlobError::Full { .. }), Ok(read)) => assert!(read == bytes(id), "{options}: {id}"),
                (Err(BlobError::Full { .. }), Err(BlobError::Missing { .. })) => {}
                (outcome, read) => panic!("{options}: {id}: {outcome:?}, then {:?}", read.err()),
            }
        }
    }
}
