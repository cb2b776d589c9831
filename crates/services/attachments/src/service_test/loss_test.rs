//! Tests of files whose record or bytes are lost.

use super::*;

#[tokio::test(start_paused = true)]
async fn sweep_keeps_a_file_whose_record_is_missing() {
    let cluster = Cluster::start();
    let fra = &cluster.nodes[0];
    let stored = cluster.put(0).await.unwrap();
    let mut writes = Transaction::default();
    writes.delete::<File>(&model::file_id(&model::owner_hash(&owner("ann")), &stored.id));
    fra.context.store.commit(1, writes).await.unwrap();
    fra.sweep().await.unwrap();
    assert_eq!(cluster.copies().await[0], 1);
}

#[tokio::test(start_paused = true)]
async fn damaged_file_stays_if_no_copy_can_replace_it() {
    let cluster = Cluster::start();
    cluster.set_members(&["fra"]);
    let fra = &cluster.nodes[0];
    let stored = cluster.put(0).await.unwrap();
    let options = platform::OpenFileOptions {
        create: platform::CreateMode::Never,
        queue: platform::DiskQueue::Bulk,
    };
    let file = fra.context.env.disk.open(&paths(fra).await[0], options).await.unwrap();
    file.write_at(100, "damage".into()).await.unwrap();
    assert!(fra.get(&owner("ann"), &stored.id).await.is_err());
    assert!(!fra.sweep().await.unwrap());
    assert_eq!(cluster.copies().await[0], 1);
}
