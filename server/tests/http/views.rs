//! Read views: waiters hold none, and a metric shows the age of the oldest.

use std::time::Duration;

use keelson_api::etcdserverpb as pb;
use keelson_api::keelson::v1 as fenced;
use keelson_api::v3electionpb::{CampaignRequest, LeaderRequest};
use keelson_api::v3lockpb::LockRequest;

use super::page::Page;
use crate::common::requests::{all, put};
use crate::common::{Kind, START_BOUND, Server, poll, within};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiters_do_not_block_physical_compaction() {
    let server = Server::start(Kind::Keelson);
    let client = server.client().await;
    for id in 1..=4 {
        client.lease().lease_grant(pb::LeaseGrantRequest { id, ttl: 600 }).await.unwrap();
    }
    let name = || "name".into();
    client.lock().lock(LockRequest { name: name(), lease: 1 }).await.unwrap();
    let _observer = client.election().observe(LeaderRequest { name: name() }).await.unwrap();
    let compaction = async {
        while client.kv().range(all()).await.unwrap().into_inner().count < 4 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        // A waiter may take its view only after the first compaction.
        for _ in 0..2 {
            let header = client.kv().put(put("k", "v")).await.unwrap().into_inner().header.unwrap();
            let request = pb::CompactionRequest { revision: header.revision, physical: true };
            client.kv().compact(request).await.unwrap();
        }
    };
    let (mut lock, mut election, mut fenced) =
        (client.lock(), client.election(), client.fenced_lock());
    let campaign = CampaignRequest { name: name(), lease: 3, value: "v".into() };
    let with_token = fenced::LockRequest { name: name(), lease: 4, ..Default::default() };
    tokio::select! {
        result = lock.lock(LockRequest { name: name(), lease: 2 }) => panic!("{result:?}"),
        result = election.campaign(campaign) => panic!("{result:?}"),
        result = fenced.lock(with_token) => panic!("{result:?}"),
        () = within(START_BOUND, "the physical compaction", compaction) => {}
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_age_of_the_oldest_view_follows_a_stalled_reader() {
    let server = Server::start(Kind::Keelson);
    let (writer, reader) = (server.client().await, server.client().await);
    // More than the buffers between server and client can hold.
    for key in 0..32 {
        writer.kv().put(put(key.to_string(), vec![0; 1 << 20])).await.unwrap();
    }
    let unread = reader.maintenance().snapshot(pb::SnapshotRequest {}).await.unwrap();
    writer.kv().put(put("k", "v")).await.unwrap();
    let age = || Page::of(&server).sum("keelson_oldest_read_view_age_seconds");
    poll(START_BOUND, || (age() >= 2.0).then_some(())).expect("the age grows");
    drop(unread);
    poll(START_BOUND, || (age() == 0.0).then_some(())).expect("the age returns to 0");
}
