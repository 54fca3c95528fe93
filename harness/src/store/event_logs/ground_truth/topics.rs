//! Tests the verdicts on a simulated broker with four topics. Three subscribers have filters, and the broker may lose
//! or misroute messages.

use temblor_checkers::logs::Flushing;
use temblor_checkers::messaging::{Messaging, Subscriptions, Wildcards};
use temblor_checkers::verdict::{Judgement, PropertyVerdict};

use super::seeds;
use super::watched_run::{NODES, WatchedRun, name};
use crate::store::event_logs::texts::PatternKey;

const MESSAGES: usize = 24;
const TOPICS: [&str; 4] = ["a.door", "a.lamp", "b.door", "a.lamp.red"];
const PATTERNS: [(PatternKey, &str); 3] = [
    (PatternKey::Broadcast, "sent <id> on <group>"),
    (PatternKey::Deliver, "got <id> on <group>"),
    (PatternKey::Subscribed, "subscribed"),
];
const FILTERS: [(Wildcards, [Filter; 3]); 3] = [
    (Wildcards::Mqtt, [("#", &[0, 1, 2, 3]), ("+/door", &[0, 2]), ("a/+", &[0, 1])]),
    (Wildcards::Nats, [(">", &[0, 1, 2, 3]), ("*.door", &[0, 2]), ("a.lamp.>", &[3])]),
    (Wildcards::Amqp, [("#", &[0, 1, 2, 3]), ("#.door", &[0, 2]), ("a.lamp.#", &[1, 3])]),
];

/// A filter, with the positions of the topics that it matches.
type Filter = (&'static str, &'static [usize]);

fn topic(message: usize, wildcards: Wildcards) -> String {
    let topic = TOPICS[message % TOPICS.len()];
    if wildcards == Wildcards::Mqtt { topic.replace('.', "/") } else { topic.to_owned() }
}

fn assert_verdict((verdict, history): (PropertyVerdict, String), is_broken: bool) {
    let expected = if is_broken { Judgement::Invalid } else { Judgement::Valid };
    assert_eq!(verdict.judgement, expected, "{verdict:?}\n{history}");
}

#[test]
fn a_subscriber_owes_exactly_the_topics_of_its_filter() {
    for mut rng in seeds() {
        let (wildcards, filters) = rng.pick(&FILTERS);
        let messaging = Messaging {
            wildcards,
            subscribes: (1..NODES).map(|node| (name(node), vec![filters[node - 1].0.to_owned()])).collect(),
            ..Messaging::default()
        };

        // The first subscriber gets everything. One of the others gets nothing of one topic.
        let deprived_node = 2 + rng.below(2);
        let lost_topic = rng.below(TOPICS.len());
        let mut run = WatchedRun::new("agreement", &PATTERNS[..2], messaging, Flushing::Declared);
        for message in 0..MESSAGES {
            run.now_ms += 10;
            let position = message % TOPICS.len();
            run.log(0, format!("sent {message} on {}", topic(message, wildcards)));
            for node in 1..NODES {
                if filters[node - 1].1.contains(&position) && (node, position) != (deprived_node, lost_topic) {
                    run.log(node, format!("got {message} on {}", topic(message, wildcards)));
                }
            }
        }
        assert_verdict(run.finish(), filters[deprived_node - 1].1.contains(&lost_topic));
    }
}

#[test]
fn a_message_in_another_topic_is_red_unless_that_is_its_route() {
    for mut rng in seeds() {
        let [from, to, arrival] = [(); 3].map(|()| rng.pick(&TOPICS));
        let mut messaging = Messaging::default();
        messaging.routes.insert(from.to_owned(), vec![to.to_owned()]);

        let moved = rng.below(MESSAGES);
        let mut run = WatchedRun::new("no-creation", &PATTERNS[..2], messaging, Flushing::Declared);
        for message in 0..MESSAGES {
            run.now_ms += 10;
            let topic = TOPICS[message % TOPICS.len()];
            run.log(0, format!("sent {message} on {topic}"));
            run.log(1, format!("got {message} on {}", if message == moved { arrival } else { topic }));
        }

        let origin = TOPICS[moved % TOPICS.len()];
        assert_verdict(run.finish(), arrival != origin && (origin, arrival) != (from, to));
    }
}

#[test]
fn a_confirmed_session_owes_what_is_sent_afterwards() {
    for mut rng in seeds() {
        let messaging = Messaging { subscriptions: Subscriptions::FromNow, ..Messaging::default() };
        let confirmed = rng.below(MESSAGES / 2);
        let first = rng.below(MESSAGES / 2);

        let mut run = WatchedRun::new("fifo-order", &PATTERNS, messaging, Flushing::Declared);
        for message in 0..MESSAGES {
            for node in (1..NODES).filter(|_| message == confirmed) {
                run.log(node, "subscribed".to_owned());
            }
            run.now_ms += 200;
            run.log(0, format!("sent {message} on news"));
            for node in (1..NODES).filter(|_| message >= first.max(confirmed)) {
                run.log(node, format!("got {message} on news"));
            }
            run.now_ms += 200;
        }
        assert_verdict(run.finish(), first > confirmed);
    }
}
