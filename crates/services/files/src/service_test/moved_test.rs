//! Tests of where the files of a reply are stored after their account has moved from cell 1 to cell 2.

use super::*;

/// Moves the account, adds a body to a ticket in cell 1, and returns the body's cell and record.
async fn reply_after_move(cluster: &Cluster) -> (u32, File) {
    cluster.cluster.place_accounts(ACCOUNT, &[2, 1]);
    let node = &cluster.nodes[0];
    let ann = owner("ann");
    let body = node.small_mail("body.html", &Bytes::from("<p>Hello</p>")).unwrap();
    let mut writes = Transaction::default();
    node.add_small(&mut writes, 1, &ann, &body, "T1-1").await.unwrap();
    if !writes.is_empty() {
        node.context.store.commit(1, writes).await.unwrap().unwrap();
    }
    assert_eq!(node.get(&ann, &body.attachment.id).await.unwrap().1, body.bytes);
    node.find(&node.owner(&ann).unwrap(), &body.attachment.id).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn small_body_stays_with_its_ticket_after_the_account_has_moved() {
    let cluster = Cluster::start();
    let (cell, file) = reply_after_move(&cluster).await;
    assert_eq!(cell, 1);
    assert!(file.is_inline);
}

#[tokio::test(start_paused = true)]
async fn former_cell_stores_no_new_body_of_a_restricted_account() {
    let cluster = Cluster::start();
    cluster.restrict(&SITES);
    let (cell, file) = reply_after_move(&cluster).await;
    assert_eq!(cell, 2);
    assert!(!file.is_inline);
}

#[tokio::test(start_paused = true)]
async fn draft_stays_with_its_ticket_unless_the_account_is_restricted() {
    for (residency, expected_cell) in [(&[][..], 1), (&SITES[..], 2)] {
        let cluster = Cluster::start();
        cluster.restrict(residency);
        cluster.cluster.place_accounts(ACCOUNT, &[2, 1]);
        let node = &cluster.nodes[0];
        let ann = owner("ann");
        let draft = node.put_draft(&ann, Some(1), "", "text".into(), "user:ben").await.unwrap();
        node.keep(&ann, &draft.id, "open").await.unwrap();
        let (cell, _) = node.find(&node.owner(&ann).unwrap(), &draft.id).await.unwrap();
        assert_eq!(cell, expected_cell);
    }
}

#[tokio::test(start_paused = true)]
async fn draft_gets_no_second_record_if_the_current_cell_has_its_content() {
    let cluster = Cluster::start();
    cluster.cluster.place_accounts(ACCOUNT, &[2, 1]);
    let node = &cluster.nodes[0];
    let ann = owner("ann");
    let stored = node.put(&ann, "", "text".into()).await.unwrap();
    node.put_draft(&ann, Some(1), "", "text".into(), "user:ben").await.unwrap();
    let id = model::file_id(&model::owner_hash(&ann), &stored.id);
    assert!(node.context.store.get::<File>(1, &id).await.unwrap().is_none());
}
