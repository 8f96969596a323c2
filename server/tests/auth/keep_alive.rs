//! Keep-alive streams that carry several leases, with and without auth.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use keelson_api::errors::Error as Etcd;
use keelson_api::etcdserverpb as pb;

use super::callers::{Asker, CHEAP, enabled, error_of};
use super::common::{Kind, START_BOUND, Server, within};

const EXPIRED: i64 = 1;
const RENEWED: i64 = 2;
const PAUSE: Duration = Duration::from_millis(100);

#[tokio::test]
async fn a_blocked_renewal_does_not_expire_other_leases_of_its_stream() {
    let [plain, with_auth] = [(); 2].map(|()| Server::start_with(Kind::Keelson, &[CHEAP]));
    tokio::join!(renew_behind_expired(&plain, false), renew_behind_expired(&with_auth, true));
}

async fn renew_behind_expired(server: &Server, with_auth: bool) {
    let client = server.client().await;
    let caller = if with_auth { enabled(&client).await } else { Asker::nobody(&client) };
    for (id, ttl) in [(RENEWED, 6), (EXPIRED, 2)] {
        client.lease().lease_grant(caller.ask(pb::LeaseGrantRequest { id, ttl })).await.unwrap();
    }
    // The alarm holds back the revocation as a slow apply does, and costs no CPU.
    let alarm = pb::AlarmRequest {
        action: pb::alarm_request::AlarmAction::Activate.into(),
        member_id: 0,
        alarm: pb::AlarmType::Corrupt.into(),
    };
    client.maintenance().alarm(caller.ask(alarm)).await.unwrap();
    let is_alive = async |id| {
        let query = caller.ask(pb::LeaseTimeToLiveRequest { id, keys: false });
        client.lease().lease_time_to_live(query).await.unwrap().into_inner().ttl >= 0
    };
    let expiry = async {
        while is_alive(EXPIRED).await {
            tokio::time::sleep(PAUSE).await;
        }
    };
    within(START_BOUND, "the expiry", expiry).await;

    let requests = stream::iter([EXPIRED]).chain(stream::repeat(RENEWED)).then(|id| async move {
        tokio::time::sleep(PAUSE).await;
        pb::LeaseKeepAliveRequest { id }
    });
    let responses = client.lease().lease_keep_alive(caller.ask(requests)).await.unwrap();
    // The request timeout is 7 s, which is longer than either TTL.
    let first = within(START_BOUND, "a response", responses.into_inner().message()).await;
    assert_eq!(error_of(first), Some(Etcd::Timeout));
    assert!(is_alive(RENEWED).await, "with auth: {with_auth}");
}
