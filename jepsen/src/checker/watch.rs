//! The watch checker: whoever goes on where it was, at whatever member, is told everything, once
//! and in order, and all watchers are told the same.
//!
//! 1. Each watcher alone: revisions never go back and none comes twice, progress included.
//! 2. All watchers: what two of them were told of one revision is the same, whole; and a revision
//!    that one was told of lies in no other's past untold.
//! 3. The log that they make up has no hole, and replays: what was before an event is what the last
//!    event of its key left, to the version number.
//! 4. Every write that was acknowledged is in it at its revision, as it was asked for; nothing that
//!    failed is, and nothing that nobody asked for.

use std::collections::{BTreeMap, HashMap};

use super::verdict::{Findings, Verdict};
use crate::history::{
    Action, Answer, History, Op, Outcome, Told, Version, WatchEvent, digest, seconds,
};

/// What was told of one revision, and by whom it was told first.
#[derive(Debug)]
struct Entry<'a> {
    watcher: usize,
    at: u64,
    events: &'a [WatchEvent],
}

type Log<'a> = BTreeMap<i64, Entry<'a>>;

/// Where one watcher began, where it is, and what it was told of.
#[derive(Debug)]
struct Course {
    first: i64,
    next: i64,
    told: Vec<i64>,
}

/// Checks a history.
pub fn check(history: &History) -> Verdict {
    let mut found = Findings::new("watch");
    let mut log = Log::new();
    let mut courses = BTreeMap::new();
    for (watcher, told) in &history.watched {
        courses.insert(*watcher, follow(*watcher, told, &mut log, &mut found));
    }
    for (watcher, course) in &courses {
        check_gaps(*watcher, course, &log, &mut found);
    }
    replay(&log, &mut found);
    check_writes(history, &log, &courses, &mut found);
    let told: usize = courses.values().map(|course| course.told.len()).sum();
    let undecided = (courses.is_empty() && history.start.workloads.iter().any(|w| w == "watch"))
        .then(|| "no watchers".to_owned());
    found.verdict(told, undecided)
}

/// One watcher's way through the log, which grows by what it was the first to be told.
fn follow<'a>(
    watcher: usize,
    told: &'a [(u64, usize, Told)],
    log: &mut Log<'a>,
    found: &mut Findings,
) -> Course {
    let mut course: Option<Course> = None;
    for (at, node, told) in told {
        let place = || format!("watcher {watcher} on n{} at {}", node + 1, seconds(*at));
        if let Told::From(revision) = told {
            course.get_or_insert(Course { first: *revision, next: *revision, told: Vec::new() });
            continue;
        }
        let Some(course) = &mut course else {
            found.add("told-unasked", format!("{}: {told:?}", place()), [""; 0]);
            continue;
        };
        match told {
            Told::From(_) => {}
            Told::Canceled(why) => {
                let text = format!("{}: ended, though nothing was compacted: {why}", place());
                found.add("canceled", text, [""; 0]);
            }
            Told::Progress(revision) => {
                if revision + 1 < course.next {
                    let text = format!("{}: {revision} after {}", place(), course.next - 1);
                    found.add("progress-went-back", text, [""; 0]);
                }
                course.next = course.next.max(revision + 1);
            }
            Told::Events(header, events) => {
                for events in events.chunk_by(|a, b| a.revision == b.revision) {
                    let revision = events.first().map_or(0, |event| event.revision);
                    if revision > *header {
                        let text = format!("{}: {revision} under {header}", place());
                        found.add("event-from-the-future", text, [""; 0]);
                    }
                    if revision < course.next {
                        let text = format!("{}: {revision} after {}", place(), course.next - 1);
                        found.add("event-repeated", text, events.iter().map(|e| format!("{e:?}")));
                        continue;
                    }
                    course.next = revision + 1;
                    course.told.push(revision);
                    enter(log, revision, Entry { watcher, at: *at, events }, found);
                }
            }
        }
    }
    course.unwrap_or(Course { first: 1, next: 1, told: Vec::new() })
}

fn enter<'a>(log: &mut Log<'a>, revision: i64, entry: Entry<'a>, found: &mut Findings) {
    let known = log.entry(revision).or_insert_with(|| Entry { ..entry });
    if known.events != entry.events {
        let text = format!(
            "watchers {} and {} received different events for revision {revision}",
            known.watcher, entry.watcher
        );
        let both = known.events.iter().chain(entry.events);
        found.add("watchers-differ", text, both.map(|event| format!("{event:?}")));
    }
    known.at = known.at.min(entry.at);
}

/// Revisions that lie in a watcher's past and that it was not told of.
fn check_gaps(watcher: usize, course: &Course, log: &Log<'_>, found: &mut Findings) {
    let mut told = course.told.iter().peekable();
    for revision in log.range(course.first..course.next).map(|(revision, _)| revision) {
        while told.next_if(|told| *told < revision).is_some() {}
        if told.next_if_eq(&revision).is_none() {
            let other = log[revision].watcher;
            let text = format!(
                "watcher {watcher} missed revision {revision}, which watcher {other} received"
            );
            found.add("event-missed", text, [""; 0]);
        }
    }
}

/// All revisions in order, each event beside what the ones before it left.
fn replay(log: &Log<'_>, found: &mut Findings) {
    let mut state: HashMap<&str, Version> = HashMap::new();
    let mut last = None;
    for (revision, entry) in log {
        if last.is_some_and(|last| last + 1 != *revision) {
            let text = format!("no watcher received the revision before {revision}");
            found.add("revision-missed", text, [""; 0]);
            // What comes later cannot be judged by what is known.
            return;
        }
        last = Some(*revision);
        for event in entry.events {
            let before = state.get(event.key.as_str());
            let expected = before.map_or((*revision, 1), |b| (b.create, b.version + 1));
            let now = event.now.as_ref();
            let fits = now.is_none_or(|now| {
                (now.create, now.version) == expected && now.modified == *revision
            });
            if !fits || event.before.as_ref() != before {
                let text = format!("the event does not follow {before:?}");
                found.add("wrong-event", text, [format!("{event:?}")]);
            }
            match now {
                Some(now) => state.insert(&event.key, now.clone()),
                None => state.remove(event.key.as_str()),
            };
        }
    }
}

/// What was asked for and answered beside what was told.
fn check_writes(
    history: &History,
    log: &Log<'_>,
    courses: &BTreeMap<usize, Course>,
    found: &mut Findings,
) {
    let (first, next) = match (courses.values().map(|c| c.first).min(), log.last_key_value()) {
        (Some(first), Some((last, _))) => (first, last + 1),
        _ => return,
    };
    let mut writers: HashMap<(&str, u64), &Op> = HashMap::new();
    for op in &history.ops {
        for action in op.request.actions() {
            if let Action::Put { key, value } = action {
                writers.insert((key, digest(value)), op);
            }
        }
        let revision = op.response().map_or(0, |response| response.header.revision);
        if !op.changed() || !(first..next).contains(&revision) {
            continue;
        }
        let told: Vec<_> = log.get(&revision).into_iter().flat_map(|e| e.events).collect();
        let told: Vec<_> = told.iter().map(|e| (e.key.as_str(), digest_of(e))).collect();
        if told != changes(op) {
            let text = format!("revision {revision} was delivered as {told:?}");
            found.add("write-told-otherwise", text, [op]);
        }
    }
    for (revision, entry) in log {
        for event in entry.events {
            let Some(now) = &event.now else { continue };
            match writers.get(&(event.key.as_str(), now.digest)) {
                None => {
                    let text = format!("no write explains the events of revision {revision}");
                    found.add("phantom-event", text, [format!("{event:?}")]);
                }
                Some(op) if matches!(op.outcome, Outcome::Fail(_)) => {
                    found.add("aborted-event", format!("delivered at revision {revision}"), [op]);
                }
                Some(op) if op.invoked > entry.at => {
                    found.add(
                        "event-before-its-write",
                        format!("delivered at revision {revision}"),
                        [op],
                    );
                }
                Some(_) => {}
            }
        }
    }
}

fn digest_of(event: &WatchEvent) -> Option<u64> {
    event.now.as_ref().map(|now| now.digest)
}

/// What an operation changed, in its order.
fn changes(op: &Op) -> Vec<(&str, Option<u64>)> {
    op.taken()
        .into_iter()
        .filter_map(|(action, answer)| match (action, answer) {
            (Action::Put { key, value }, _) => Some((key.as_str(), Some(digest(value)))),
            (Action::Delete { key }, Answer::Delete { deleted, .. }) if *deleted > 0 => {
                Some((key.as_str(), None))
            }
            (Action::Delete { .. } | Action::Range(_), _) => None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::simulate::Script;
    use crate::history::Request;

    fn version(value: &str, create: i64, modified: i64, version: i64) -> Option<Version> {
        Some(Version { create, modified, version, digest: digest(value) })
    }

    fn event(
        key: &str,
        revision: i64,
        now: Option<Version>,
        before: Option<Version>,
    ) -> WatchEvent {
        WatchEvent { key: key.to_owned(), revision, now, before }
    }

    /// Three writes, the second of two keys, and two watchers of them, one of which moves.
    fn good() -> History {
        let put = |key: &str, value: &str| Action::Put { key: key.into(), value: value.into() };
        let mut script = Script::default();
        script.ok((1, 2), Request::put("a", "1"), 2, Answer::Put { prev: None });
        let success = vec![put("b", "2"), Action::Delete { key: "a".into() }];
        let txn = Request::Txn { compares: Vec::new(), success, failure: Vec::new() };
        let prev = Vec::new();
        let answers = vec![Answer::Put { prev: None }, Answer::Delete { deleted: 1, prev }];
        script.ok((3, 4), txn, 3, Answer::Txn { succeeded: true, answers });
        script.ok((5, 6), Request::put("b", "3"), 4, Answer::Put { prev: None });
        script.fail((5, 6), Request::put("b", "never"));
        let first = Told::Events(2, vec![event("a", 2, version("1", 2, 2, 1), None)]);
        let second = Told::Events(
            3,
            vec![
                event("b", 3, version("2", 3, 3, 1), None),
                event("a", 3, None, version("1", 2, 2, 1)),
            ],
        );
        let third =
            Told::Events(4, vec![event("b", 4, version("3", 3, 4, 2), version("2", 3, 3, 1))]);
        let stays =
            [Told::From(1), first.clone(), second.clone(), Told::Progress(3), third.clone()];
        let moves = [Told::From(1), first, Told::From(3), second, third, Told::Progress(4)];
        let at = |told: &[Told]| told.iter().map(|told| (50, 0, told.clone())).collect::<Vec<_>>();
        let watched = BTreeMap::from([(0, at(&stays)), (1, at(&moves))]);
        History { watched, ..script.history() }
    }

    fn events(history: &mut History, watcher: usize, nth: usize) -> &mut Vec<WatchEvent> {
        let (_, _, told) = &mut history.watched.get_mut(&watcher).unwrap()[nth];
        let Told::Events(_, events) = told else { panic!("{told:?}") };
        events
    }

    #[test]
    fn everything_once_and_in_order_is_clean() {
        let verdict = check(&good());
        assert!(verdict.is_clean() && verdict.examined == 6, "{verdict:?}");
    }

    /// What is done to a good history, and what must be said then.
    type Spoiled = (&'static str, fn(&mut History));

    #[test]
    fn each_way_to_be_wrong_is_seen() {
        let cases: [Spoiled; 14] = [
            ("event-missed", |h| drop(h.watched.get_mut(&0).unwrap().remove(2))),
            ("event-missed", |h| {
                h.watched.get_mut(&1).unwrap().drain(1..2);
            }),
            ("event-repeated", |h| {
                let told = h.watched.get_mut(&1).unwrap();
                told.insert(3, told[1].clone());
            }),
            // A revision in two halves.
            ("event-repeated", |h| {
                let second = events(h, 0, 2).split_off(1);
                h.watched.get_mut(&0).unwrap().insert(3, (50, 0, Told::Events(3, second)));
            }),
            ("watchers-differ", |h| events(h, 0, 2).truncate(1)),
            ("watchers-differ", |h| events(h, 0, 2).reverse()),
            ("progress-went-back", |h| h.watched.get_mut(&1).unwrap()[5].2 = Told::Progress(2)),
            ("event-missed", |h| {
                // Progress ahead of its events.
                h.watched.get_mut(&0).unwrap().insert(2, (50, 0, Told::Progress(3)));
            }),
            ("canceled", |h| {
                h.watched.get_mut(&0).unwrap()[3].2 = Told::Canceled(String::new());
            }),
            ("event-from-the-future", |h| {
                let Told::Events(header, _) = &mut h.watched.get_mut(&0).unwrap()[4].2 else {
                    panic!("events")
                };
                *header = 3;
            }),
            ("wrong-event", |h| {
                for (watcher, nth) in [(0, 4), (1, 4)] {
                    events(h, watcher, nth)[0].before = None;
                }
            }),
            ("revision-missed", |h| {
                h.watched.get_mut(&0).unwrap().remove(2);
                h.watched.get_mut(&1).unwrap().remove(3);
            }),
            ("write-told-otherwise", |h| {
                for (watcher, nth) in [(0, 2), (1, 3)] {
                    events(h, watcher, nth).pop();
                }
            }),
            ("aborted-event", |h| {
                for watcher in [0, 1] {
                    events(h, watcher, 4)[0].now = version("never", 3, 4, 2);
                }
            }),
        ];
        for (number, (kind, spoil)) in cases.into_iter().enumerate() {
            let mut history = good();
            spoil(&mut history);
            let verdict = check(&history);
            assert!(verdict.has(kind), "{number} {kind}: {verdict:?}");
        }
    }

    #[test]
    fn nobody_writes_what_is_told_too_early() {
        let mut history = good();
        history.ops.retain(|op| op.id != 0);
        assert!(check(&history).has("phantom-event"));
        let mut history = good();
        history.watched.values_mut().flatten().for_each(|(at, _, _)| *at = 20);
        assert!(check(&history).has("event-before-its-write"));
    }
}
