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

#[tokio::test(start_paused = true)]
async fn loss_is_accepted_only_once_every_holder_is_removed() {
    let cluster = Cluster::start();
    cluster.restrict(&["iad", "sha"]);
    let stored = cluster.put(1).await.unwrap();
    let id = model::file_id(&model::owner_hash(&owner("ann")), &stored.id);
    let accept = async || {
        let request = v1::AcceptFileLossRequest {
            request_id: "1".to_owned(),
            cell: 1,
            file_ids: vec![id.clone(); crate::ACCEPTED_FILES_MAX],
        };
        cluster.call(Role::Admin, "root", request).await.unwrap().accepted
    };
    assert_eq!(accept().await, 0);
    for node in &mut cluster.node.cluster.nodes.lock()[1..] {
        node.is_reachable = false;
    }
    assert_eq!(accept().await, 0);
    cluster.set_members(&["fra"]);
    assert_eq!(accept().await, 1);
}
