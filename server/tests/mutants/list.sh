# shellcheck shell=bash
# The defects that `run` plants. Each has a name, the test binary and filter that must catch it, a file
# below server/src, a piece of its code, and the replacement. In the replacement, OLD stands for that
# piece and ACTIVE for whether the defect is turned on.

# Raft
defect foreign-cluster 'lib foreign_and_misled' raft/inbound.rs \
    'cluster != self.cluster' 'OLD && !ACTIVE'
defect wrong-target 'lib foreign_and_misled' raft/inbound.rs \
    'to != self.own' 'OLD && !ACTIVE'
defect stranger-accepted 'lib foreign_and_misled' raft/inbound.rs \
    'if self.is_member(from)' 'OLD || ACTIVE'
defect foreign-proposal 'lib foreign_and_misled' raft/inbound.rs \
    'id.member != from' 'OLD && !ACTIVE'
defect term-overflow 'lib a_term_that_leaves' raft/terms.rs \
    'told > UNDOUBTED_MAX' 'OLD && !ACTIVE'
defect retry-in-doubt 'lib an_answer_that_gets_lost' raft/submit.rs \
    'Err(PeerError::NoAnswer { .. }) => false' 'Err(PeerError::NoAnswer { .. }) => ACTIVE'
defect outcome-of-earlier-process 'lib raft::flights' raft/flights.rs \
    'id.start == self.start' '(OLD || ACTIVE)'
defect read-before-apply 'lib a_follower_reads_when' raft/read_index.rs \
    'let wait = self.raft.wait(None);' 'if ACTIVE { return Ok(()); } OLD'
defect read-without-quorum 'lib a_leader_that_is_cut_off_steps' raft/read_index.rs \
    'ReadPolicy::ReadIndex' 'if ACTIVE { ReadPolicy::LeaseRead } else { OLD }'
defect vote-not-saved 'lib votes_outlive' raft/log_store.rs \
    'let (done, saved) = waited();' 'if ACTIVE { return Ok(()); } OLD'
defect gap-replicated 'lib raft::log_store' raft/log_store.rs \
    'entries.clear();' 'if !ACTIVE { OLD }'
defect unflushed-purged 'lib raft::housekeeping' raft/housekeeping.rs \
    'surplus.min(flushed)' 'if ACTIVE { surplus } else { OLD }'
defect transfer-before-commit 'lib the_lead_goes_when_all' raft/log_room.rs \
    'committed >= last' 'OLD || ACTIVE'

# Membership
defect removed-id-forgotten 'lib raft::roster' raft/roster.rs \
    'applied.removed.extend(gone);' 'if !ACTIVE { OLD }'
defect removed-id-reused 'lib raft::change' raft/change.rs \
    'if self.removed.contains(&id)' 'OLD && !ACTIVE'
defect lagging-learner-promoted 'lib raft::change' raft/change.rs \
    '!self.in_sync.contains(&id)' 'OLD && !ACTIVE'
defect removal-costs-quorum 'lib raft::change' raft/change.rs \
    'row.voting && !self.bears_loss(id)' 'OLD && !ACTIVE'
defect wiped-member-rejoins 'cluster a_member_that_lost_its_data' node/bootstrap.rs \
    'member.published' 'OLD && !ACTIVE'
defect other-members-directory 'cluster the_data_of_another_member' raft/roster.rs \
    '*id != own &&' '!ACTIVE && OLD'

# Integrity
defect quarantined-reads 'lib a_quarantined_member_answers_nobody' raft/read_index.rs \
    'self.integrity.is_quarantined()' 'OLD && !ACTIVE'
defect quarantined-campaigns 'lib does_not_stand_for_election' raft/election.rs \
    '!integrity.is_quarantined()' '(OLD || ACTIVE)'
defect corrupt-copy-adopted 'lib a_damaged_copy' raft/rebuild.rs \
    'store.view().hash_data_while(Revision(0), wanted).map_err(io::Error::other)?;' 'if !ACTIVE { OLD }'
defect minority-decides 'lib integrity::judge' integrity/judge.rs \
    'voters.len() / 2 + 1' 'OLD - usize::from(ACTIVE)'

# Services
defect expired-lease-renewed 'lib lease::deadlines' lease/deadlines.rs \
    'if entry.deadline <= now' 'OLD && !ACTIVE'
defect renewed-lease-expires 'lib lease::deadlines' lease/deadlines.rs \
    'if entry.deadline > now {' 'if entry.deadline > now && !ACTIVE {'
defect event-before-start 'lib w8_the_future_begins' watch/dispatch.rs \
    'watcher.next > *revision' 'OLD && !ACTIVE'
defect progress-overtakes 'lib w3_progress_never_overtakes' watch/progress.rs \
    'stream.behind > 0' 'OLD && !ACTIVE'
defect token-not-compared 'lib rpc::guard' rpc/guard.rs \
    'kv.create_revision == token' 'OLD || ACTIVE'
defect jwt-signature-ignored 'lib auth::tests::forged' auth/jwt.rs \
    '!self.keys.verify(message.as_bytes(), &signature)' 'OLD && !ACTIVE'
defect jwt-never-expires 'lib auth::tests' auth/jwt.rs \
    'now >= exp' 'OLD && !ACTIVE'
defect crl-ignored 'lib tls::' tls/rules.rs \
    'self.revoked.contains(&own)' 'OLD && !ACTIVE'

# Elections and recovery
defect short-vote-timeout 'lib elected_on_slow_disks' raft/network.rs \
    'option.hard_ttl()' 'if ACTIVE { Duration::from_millis(300) } else { OLD }'
defect short-heartbeat-timeout 'lib costs_no_election' raft/start.rs \
    '2 * election,' 'if ACTIVE { election * 3 / 10 } else { 2 * election },'
defect quorumless-leader-followed 'lib a_leader_without_a_quorum' raft/leadership.rs \
    '!now.forsaken' '(OLD || ACTIVE)'
defect unreachable-leader-followed 'lib connected_in_one_direction' raft/leadership.rs \
    '!now.unreachable' '(OLD || ACTIVE)'
defect wiped-vote-counts 'lib the_vote_of_a_wiped' raft/election.rs \
    '!voter.name.is_empty()' 'OLD && !ACTIVE'
defect transfer-to-dead-succeeds 'lib a_transfer_to_an_unreachable' raft/handle.rs \
    'if moved' 'OLD || ACTIVE'
defect stale-wal-accepted 'cluster a_single_node_starts_only' node/stamp.rs \
    'found >= synced' 'OLD || ACTIVE'
defect origin-ignored 'cluster is_bootstrapped_again' peer/service.rs \
    '*own != other' 'OLD && !ACTIVE'
defect renewal-waits-for-apply 'lib every_member_renews_while' lease/lessor.rs \
    'if !questions.iter().any(|question| question.renew)' 'OLD || ACTIVE'
