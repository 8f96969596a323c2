//! Every family that etcd's dashboards, alerts and tests may name, as etcd 3.7 has it.
//!
//! One a line: name, type, labels (`-` for none), and for histograms the first bound and the number
//! of bounds, each twice the one before; `usual` are those of Prometheus's clients. Left out on
//! purpose: `etcd_server_go_version` and `go_*`, as there is no Go here, and `etcd_grpc_proxy_*`, as
//! there is no proxy.

pub(super) const FAMILIES: &str = "
etcd_server_apply_duration_seconds histogram version,op,success 0.0001x20
etcd_server_client_requests_total counter type,client_api_version
etcd_server_feature_enabled gauge name,stage
etcd_server_has_leader gauge -
etcd_server_health_failures counter -
etcd_server_health_success counter -
etcd_server_healthcheck gauge type,name
etcd_server_healthchecks_total counter type,name,status
etcd_server_heartbeat_send_failures_total counter -
etcd_server_id gauge server_id
etcd_server_is_leader gauge -
etcd_server_is_learner gauge -
etcd_server_leader_changes_seen_total counter -
etcd_server_learner_promote_failures counter Reason
etcd_server_learner_promote_successes counter -
etcd_server_proposals_applied_total gauge -
etcd_server_proposals_committed_total gauge -
etcd_server_proposals_failed_total counter -
etcd_server_proposals_pending gauge -
etcd_server_quota_backend_bytes gauge -
etcd_server_range_duration_seconds histogram success 0.0001x20
etcd_server_read_indexes_failed_total counter -
etcd_server_request_duration_seconds histogram type,success 0.001x14
etcd_server_slow_apply_total counter -
etcd_server_slow_read_indexes_total counter -
etcd_server_snapshot_apply_in_progress_total gauge -
etcd_server_version gauge server_version
etcd_disk_backend_commit_duration_seconds histogram - 0.001x14
etcd_disk_backend_defrag_duration_seconds histogram - 0.1x13
etcd_disk_backend_snapshot_duration_seconds histogram - 0.01x17
etcd_disk_defrag_inflight gauge -
etcd_disk_wal_fsync_duration_seconds histogram - 0.001x14
etcd_disk_wal_write_bytes_total gauge -
etcd_disk_wal_write_duration_seconds histogram - 0.001x14
etcd_mvcc_db_open_read_transactions gauge -
etcd_mvcc_db_total_size_in_bytes gauge -
etcd_mvcc_db_total_size_in_use_in_bytes gauge -
etcd_mvcc_delete_total counter -
etcd_mvcc_hash_duration_seconds histogram - 0.01x15
etcd_mvcc_hash_rev_duration_seconds histogram - 0.01x15
etcd_mvcc_put_total counter -
etcd_mvcc_range_total counter -
etcd_mvcc_txn_total counter -
etcd_network_active_peers gauge Local,Remote
etcd_network_client_grpc_received_bytes_total counter -
etcd_network_client_grpc_sent_bytes_total counter -
etcd_network_disconnected_peers_total counter Local,Remote
etcd_network_known_peers gauge Local,Remote
etcd_network_peer_received_bytes_total counter From
etcd_network_peer_received_failures_total counter From
etcd_network_peer_round_trip_time_seconds histogram To 0.0001x16
etcd_network_peer_sent_bytes_total counter To
etcd_network_peer_sent_failures_total counter To
etcd_network_server_stream_failures_total counter Type,API
etcd_network_snapshot_receive_failures counter From
etcd_network_snapshot_receive_inflights_total gauge From
etcd_network_snapshot_receive_success counter From
etcd_network_snapshot_receive_total_duration_seconds histogram From 0.1x10
etcd_network_snapshot_send_failures counter To
etcd_network_snapshot_send_inflights_total gauge To
etcd_network_snapshot_send_success counter To
etcd_network_snapshot_send_total_duration_seconds histogram To 0.1x10
etcd_snap_db_fsync_duration_seconds histogram - 0.001x14
etcd_snap_db_save_total_duration_seconds histogram - 0.1x10
etcd_snap_fsync_duration_seconds histogram - 0.001x14
etcd_debugging_mvcc_compact_revision gauge -
etcd_debugging_mvcc_current_revision gauge -
etcd_debugging_mvcc_db_compaction_keys_total counter -
etcd_debugging_mvcc_db_compaction_last gauge -
etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds histogram - 1x13
etcd_debugging_mvcc_db_compaction_total_duration_milliseconds histogram - 100x14
etcd_debugging_mvcc_events_total counter -
etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds histogram - 0.5x14
etcd_debugging_mvcc_keys_total gauge -
etcd_debugging_mvcc_pending_events_total gauge -
etcd_debugging_mvcc_slow_watcher_total gauge -
etcd_debugging_mvcc_total_put_size_in_bytes gauge -
etcd_debugging_mvcc_watch_stream_total gauge -
etcd_debugging_mvcc_watcher_total gauge -
etcd_debugging_server_alarms gauge server_id,alarm_type
etcd_debugging_server_lease_expired_total counter -
etcd_debugging_server_watch_send_loop_control_stream_duration_seconds histogram - 0.001x14
etcd_debugging_server_watch_send_loop_progress_duration_seconds histogram - 0.001x14
etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds histogram - 0.001x14
etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds histogram - 0.001x14
etcd_debugging_lease_granted_total counter -
etcd_debugging_lease_renewed_total counter -
etcd_debugging_lease_revoked_total counter -
etcd_debugging_lease_ttl_total histogram - 1x24
etcd_debugging_disk_backend_commit_rebalance_duration_seconds histogram - 0.001x14
etcd_debugging_disk_backend_commit_spill_duration_seconds histogram - 0.001x14
etcd_debugging_disk_backend_commit_write_duration_seconds histogram - 0.001x14
etcd_debugging_snap_save_marshalling_duration_seconds histogram - 0.001x14
etcd_debugging_snap_save_total_duration_seconds histogram - 0.001x14
etcd_debugging_auth_revision gauge -
etcd_debugging_store_expires_total counter -
etcd_debugging_store_reads_failed_total counter action
etcd_debugging_store_reads_total counter action
etcd_debugging_store_watch_requests_total counter -
etcd_debugging_store_watchers gauge -
etcd_debugging_store_writes_failed_total counter action
etcd_debugging_store_writes_total counter action
etcd_cluster_version gauge cluster_version
os_fd_limit gauge -
os_fd_used gauge -
grpc_server_started_total counter grpc_type,grpc_service,grpc_method
grpc_server_handled_total counter grpc_type,grpc_service,grpc_method,grpc_code
grpc_server_msg_received_total counter grpc_type,grpc_service,grpc_method
grpc_server_msg_sent_total counter grpc_type,grpc_service,grpc_method
grpc_server_handling_seconds histogram grpc_type,grpc_service,grpc_method usual
process_cpu_seconds_total counter -
process_max_fds gauge -
process_open_fds gauge -
process_resident_memory_bytes gauge -
process_start_time_seconds gauge -
process_virtual_memory_bytes gauge -
keelson_client_connections gauge runtime
keelson_compaction_debt_revisions gauge -
keelson_disk_free_bytes gauge -
keelson_far_behind gauge -
keelson_feature_level gauge kind
keelson_integrity_comparisons_total counter of
keelson_integrity_findings_total counter kind
keelson_integrity_heals_total counter -
keelson_integrity_inconclusive_comparisons_total counter -
keelson_integrity_last_pass_timestamp_seconds gauge -
keelson_integrity_passes_total counter -
keelson_integrity_quarantined gauge -
keelson_integrity_scrubbed_bytes_total counter -
keelson_leases gauge -
keelson_log_lines_dropped_total counter -
keelson_oldest_read_view_age_seconds gauge -
keelson_peer_lag_entries gauge To
keelson_queue_bytes gauge -
keelson_queue_commands gauge -
keelson_quota_used_bytes gauge -
keelson_request_phase_seconds histogram kind,phase 0.000008x21
keelson_slow_requests_total counter -
keelson_slow_requests_unlogged_total counter -
keelson_tls_certificate_not_after_seconds gauge side
keelson_watch_held_bytes gauge -
";

/// Those that need another member, a snapshot among members, or a certificate to have a value.
pub(super) fn needs_a_member(name: &str) -> bool {
    name.starts_with("etcd_network_snapshot_")
        || name.starts_with("etcd_network_peer_")
        || name.ends_with("_peers")
        || name.ends_with("_peers_total")
        || name == "keelson_peer_lag_entries"
        || name == "keelson_tls_certificate_not_after_seconds"
}

/// A line of the list.
#[derive(Debug)]
pub(super) struct Family {
    pub(super) name: &'static str,
    pub(super) kind: &'static str,
    pub(super) labels: Vec<String>,
    pub(super) bounds: Vec<f64>,
}

pub(super) fn all() -> Vec<Family> {
    FAMILIES.lines().filter(|line| !line.is_empty()).map(family).collect()
}

fn family(line: &'static str) -> Family {
    let words: Vec<&'static str> = line.split(' ').collect();
    let mut labels: Vec<String> =
        words[2].split(',').filter(|label| *label != "-").map(str::to_owned).collect();
    labels.sort();
    let bounds = match words.get(3) {
        None => Vec::new(),
        Some(&"usual") => vec![0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0],
        Some(doubling) => {
            let (first, count) = doubling.split_once('x').unwrap();
            let (first, count): (f64, i32) = (first.parse().unwrap(), count.parse().unwrap());
            (0..count).map(|at| first * 2_f64.powi(at)).collect()
        }
    };
    Family { name: words[0], kind: words[1], labels, bounds }
}
