//! Tests that a recording is stored whatever the limits on uploads say, and that a player can seek.

use super::*;

#[tokio::test(start_paused = true)]
async fn recording_may_exceed_the_size_limit() {
    let cluster = Cluster::start();
    let node = &cluster.nodes[0];
    let long = Bytes::from(vec![1; node.size_bytes_max() as usize + 1]);
    assert!(node.put(&owner("ann"), "call.wav", long.clone()).await.is_err());
    let stored = node.put_recording(&owner("ann"), "call.wav", long).await.unwrap();
    assert_eq!(stored.content_type, "audio/x-wav");
}

#[tokio::test(start_paused = true)]
async fn download_serves_one_range() {
    let cluster = Cluster::start();
    let node = &cluster.nodes[0];
    let stored = node.put_recording(&owner("ann"), "a.wav", "0123456789".into()).await.unwrap();
    let url = node.url(&owner("ann"), &stored.id, 60_000).unwrap();
    let path = &url[url.find("/files/").unwrap()..];
    for (range, content_range, expected) in [
        ("bytes=2-4", Some("bytes 2-4/10"), "234"),
        ("bytes=7-", Some("bytes 7-9/10"), "789"),
        ("bytes=8-99", Some("bytes 8-9/10"), "89"),
        ("bytes=-1", Some("bytes 9-9/10"), "9"),
        ("bytes=10-", None, "0123456789"),
        ("bytes=0-1,4-5", None, "0123456789"),
    ] {
        let request = Request::builder().uri(path).header("range", range).body(Body::empty());
        let response = routes::router(node.clone()).oneshot(request.unwrap()).await.unwrap();
        let (head, body) = response.into_parts();
        assert_eq!(head.status, if content_range.is_some() { 206 } else { 200 });
        let sent = head.headers.get("content-range").map(|value| value.to_str().unwrap());
        assert_eq!(sent, content_range);
        assert_eq!(to_bytes(body, usize::MAX).await.unwrap(), expected);
    }
}
