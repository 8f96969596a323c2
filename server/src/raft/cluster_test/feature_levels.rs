//! The members agree on a feature level.

use super::healing::until;
use super::rig::{BOUND, Three};
use crate::raft::{Change, FEATURE_LEVEL, Version};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_level_is_required_only_once_all_members_support_it() {
    let three = Three::start().await;
    let leader = &three.leader(&three.ids()).await.raft;
    let publish = async |id, minor, level| {
        let (name, version) = ("n".to_owned(), Version::new(3, minor, level));
        leader.change(Change::Publish { id, name, client_urls: vec![], version }).await.unwrap();
    };
    for level in [1, 2] {
        for id in three.ids() {
            assert_eq!(leader.require_feature_level(2).await, Ok(false));
            publish(id, 7, level).await;
        }
    }
    assert_eq!((leader.available_feature_level(), leader.required_feature_level()), (2, 1));
    assert_eq!(leader.require_feature_level(2).await, Ok(true));

    // A new cluster version keeps the level, and clients do not see it there.
    for id in three.ids() {
        publish(id, 8, FEATURE_LEVEL + 1).await;
    }
    for node in &three.nodes {
        until("3.8", || node.raft.agreed().version == Some(Version::new(3, 8, 0))).await;
        assert_eq!(node.raft.required_feature_level(), 2);
    }

    // This binary applies nothing from a level that it does not support.
    assert!(leader.require_feature_level(FEATURE_LEVEL + 1).await.is_err());
    let reason = tokio::time::timeout(BOUND, leader.stopped()).await.unwrap();
    assert!(reason.contains("run a newer Keelson release"), "{reason}");
    assert!(!leader.integrity().is_quarantined());
}
