//! What a command will come to, as far as that matters before it is carried out.

use keelson_api::etcdserverpb as pb;
use keelson_store::command::{Command, Op, Txn};

/// Whether a command may leave more behind than there was.
pub(super) fn adds_data(command: &Command) -> bool {
    match command {
        Command::Put(_) | Command::LeaseGrant(_) => true,
        Command::Txn(txn) => txn.puts(),
        Command::DeleteRange(_)
        | Command::Compact(_)
        | Command::LeaseRevoke(_)
        | Command::LeaseCheckpoint(_)
        | Command::Auth(_)
        | Command::Alarm(_) => false,
        Command::OnBehalf(on_behalf) => adds_data(&on_behalf.command),
    }
}

/// The number of operations and compares in a command, including itself and nested ones.
pub(super) fn operation_count(command: &Command) -> usize {
    fn in_txn(txn: &Txn) -> usize {
        let count = |op: &Op| if let Op::Txn(nested) = op { in_txn(nested) } else { 1 };
        1 + txn.compare.len() + txn.success.iter().chain(&txn.failure).map(count).sum::<usize>()
    }
    if let Command::Txn(txn) = command { in_txn(txn) } else { 1 }
}

/// Whether a txn changes nothing, so that it need not go into the log.
pub(super) fn reads_only(txn: &Txn) -> bool {
    txn.success.iter().chain(&txn.failure).all(|op| matches!(op, Op::Range(_)))
}

/// Whether the answer has keys and values in it, whichever branch is taken.
pub(super) fn tells(txn: &Txn) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match op {
        Op::Range(_) => true,
        Op::Put(put) => put.prev_kv,
        Op::DeleteRange(delete) => delete.prev_kv,
        Op::Txn(txn) => tells(txn),
    })
}

/// Whether a txn that only reads does not mind what a member has not heard of yet.
pub(super) fn reads_serializably(txn: &pb::TxnRequest) -> bool {
    use pb::request_op::Request;
    txn.success
        .iter()
        .chain(&txn.failure)
        .all(|op| matches!(&op.request, Some(Request::RequestRange(range)) if range.serializable))
}

#[cfg(test)]
mod tests {
    use keelson_store::auth::Caller;
    use keelson_store::command::{Compact, DeleteRange, LeaseGrant, LeaseRevoke, Put, Range};

    use super::*;

    /// Whoever is out of room has to be let do it, whatever is left.
    #[test]
    fn what_frees_room_adds_no_data() {
        let txn = |op: Op| Txn { failure: vec![op], ..Txn::default() };
        let nested = |op: Op| Command::Txn(txn(Op::Txn(txn(op))));
        for (command, expected) in [
            (Command::DeleteRange(DeleteRange::default()), false),
            (Command::Compact(Compact::default()), false),
            (Command::LeaseRevoke(LeaseRevoke::default()), false),
            (nested(Op::DeleteRange(DeleteRange::default())), false),
            (Command::Put(Put::default()), true),
            (Command::LeaseGrant(LeaseGrant::default()), true),
            (nested(Op::Put(Put::default())), true),
        ] {
            let asked = command.clone().on_behalf_of(Caller::Node);
            assert_eq!([&command, &asked].map(adds_data), [expected; 2], "{command:?}");
        }
    }

    #[test]
    fn a_txn_tells_of_keys_and_values_if_any_part_does() {
        let txn = |op: Op| Txn { failure: vec![op], ..Txn::default() };
        for (op, expected) in [
            (Op::Put(Put::default()), false),
            (Op::Put(Put { prev_kv: true, ..Put::default() }), true),
            (Op::DeleteRange(DeleteRange::default()), false),
            (Op::DeleteRange(DeleteRange { prev_kv: true, ..DeleteRange::default() }), true),
            (Op::Range(Range::default()), true),
        ] {
            assert_eq!(tells(&txn(Op::Txn(txn(op.clone())))), expected, "{op:?}");
        }
    }
}
