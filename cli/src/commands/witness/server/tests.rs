//! The log that an administrator reads when a pair asks, splits, restarts and is attacked.

use super::*;
use kodo_engine::witness::Client as Node;
use kodo_engine::{BootId, Key};

const HOLD_OFF: Duration = Duration::from_secs(20);
const WAIT: Duration = Duration::from_secs(2);

fn served(name: &str, key: u8) -> KnownCluster {
    KnownCluster {
        name: name.to_owned(),
        keys: vec![Key([key; 32]), Key([key + 1; 32])],
        nodes: vec!["node1".to_owned(), "node2".to_owned()],
    }
}

fn from(host: u8) -> SocketAddr {
    SocketAddr::from(([192, 168, 0, host], 5581))
}

/// A server for two clusters, and nodes that reach it without delay.
struct Fixture {
    server: Server,
    now: Now,
    lives: u64,
}

impl Fixture {
    fn new() -> Fixture {
        let mut fixture = Fixture {
            server: Server::new(Vec::new(), None, HOLD_OFF, Now::ZERO, &mut || Ok(0)).unwrap(),
            now: Now::ZERO,
            lives: 0,
        };
        fixture.restart();
        fixture
    }

    /// After the hold-off, with all log lines taken.
    fn after_hold_off() -> Fixture {
        let mut fixture = Fixture::new();
        fixture.advance(20_000);
        fixture.take_log();
        fixture
    }

    fn restart(&mut self) {
        let clusters = vec![served("web", 1), served("shop", 3)];
        let mut next = || {
            self.lives += 1;
            Ok(self.lives)
        };
        self.server = Server::new(clusters, None, HOLD_OFF, self.now, &mut next).unwrap();
    }

    fn advance(&mut self, millis: u64) {
        self.now += Duration::from_millis(millis);
        self.server.handle_timer(self.now);
    }

    /// Sends one question, which requests the vote if `wants` is set. Returns whether the node gets
    /// it.
    fn ask(&mut self, node: &mut Node, wants: bool) -> bool {
        let side = if wants { NodeSet::only(node.me()) } else { NodeSet::EMPTY };
        let question = node.ask(self.now, side);
        let host = from(18 + node.me().0);
        let answer = self.server.handle_datagram(self.now, host, &question).expect("ours");
        node.hear(self.now, &answer).unwrap().granted.is_some()
    }

    fn take_log(&mut self) -> Vec<String> {
        let lines = self.server.take_lines();
        lines.map(|line| format!("{} {}", line.level.word(), line.text)).collect()
    }
}

fn node(cluster: &str, key: u8, n: u8, boot: u64) -> Node {
    let id = Cluster::id_of(cluster);
    Node::new(id, &Key([key; 32]), NodeId(n), BootId(boot), WAIT)
}

#[test]
fn log_shows_votes_and_refusals_during_a_partition() {
    let mut fixture = Fixture::after_hold_off();
    let mut one = node("web", 1, 0, 7);
    let mut two = node("web", 1, 1, 8);
    for client in [&mut one, &mut two] {
        assert!(!fixture.ask(client, false) && !fixture.ask(client, false));
    }
    assert_eq!(
        fixture.take_log(),
        [
            "info web: node1 connected from 192.168.0.18:5581; a vote for it lasts 2 s",
            "info web: node2 connected from 192.168.0.19:5581; a vote for it lasts 2 s",
        ]
    );
    assert!(fixture.ask(&mut one, true) && !fixture.ask(&mut two, true));
    assert!(!fixture.ask(&mut two, true));
    assert_eq!(
        fixture.take_log(),
        [
            "ALERT web: votes for node1 from now on",
            "warn web: node2 is refused: node1 has the vote, for 2 s more",
        ]
    );
    fixture.advance(2_000);
    assert_eq!(fixture.take_log(), ["info web: the vote for node1 has expired"]);
    assert!(fixture.ask(&mut two, true) && !fixture.ask(&mut one, true));
    assert_eq!(
        fixture.take_log(),
        [
            "ALERT web: votes for node2 from now on",
            "warn web: node1 is refused: node2 has the vote, for 2 s more",
        ]
    );
}

#[test]
fn a_restart_refuses_until_the_hold_off_is_over() {
    let mut fixture = Fixture::new();
    let mut one = node("web", 1, 0, 7);
    fixture.ask(&mut one, true);
    assert!(!fixture.ask(&mut one, true) && !fixture.ask(&mut one, true));
    assert_eq!(
        fixture.take_log(),
        [
            "info web: node1 connected from 192.168.0.18:5581; a vote for it lasts 2 s",
            "warn web: node1 is refused for 20 s more: this witness has just started and may have \
             forgotten a vote",
        ]
    );
    for _ in 0..199 {
        fixture.advance(100);
        assert!(!fixture.ask(&mut one, true));
    }
    fixture.advance(100);
    assert!(fixture.ask(&mut one, true));
    let lines = fixture.take_log();
    assert_eq!(lines.len(), 3, "{lines:?}");
    assert!(lines[0].contains("refused for"), "once more after a while");
    assert!(lines[1].contains("the hold-off is over"));
    assert_eq!(lines[2], "ALERT web: votes for node1 from now on");
}

#[test]
fn wait_longer_than_the_hold_off_raises_an_alert_at_once() {
    let mut fixture = Fixture::after_hold_off();
    let id = Cluster::id_of("web");
    let long = HOLD_OFF + Duration::from_secs(1);
    let mut one = Node::new(id, &Key([1; 32]), NodeId(0), BootId(7), long);
    for _ in 0..3 {
        fixture.ask(&mut one, false);
    }
    let lines = fixture.take_log();
    assert_eq!(lines.len(), 2, "{lines:?}");
    assert_eq!(
        lines[1],
        "ALERT web: node1 can never get a vote: its failover wait W of 21 s is longer than the hold-off of \
         20 s; restart this witness with a longer --hold-off"
    );
}

#[test]
fn clusters_are_independent_and_answers_use_the_key_of_the_question() {
    let mut fixture = Fixture::after_hold_off();
    let mut web = node("web", 1, 0, 7);
    let mut shop = node("shop", 4, 1, 7);
    for client in [&mut web, &mut shop] {
        fixture.ask(client, false);
        assert!(fixture.ask(client, true));
    }
    assert_eq!(fixture.server.rejects.total(), 0);
}

#[test]
fn rejected_datagrams_are_counted_and_logged_at_intervals() {
    let mut fixture = Fixture::after_hold_off();
    let mut one = node("web", 1, 0, 7);
    let question = one.ask(fixture.now, NodeSet::EMPTY);
    assert!(fixture.server.handle_datagram(fixture.now, from(18), &question).is_some());
    fixture.ask(&mut one, false);
    let again = one.ask(fixture.now, NodeSet::EMPTY);
    assert!(fixture.server.handle_datagram(fixture.now, from(18), &again).is_some());
    fixture.take_log();
    let mut forger = node("web", 9, 0, 7);
    let forged = forger.ask(fixture.now, NodeSet::only(NodeId(0)));
    let mut foreign_node = node("elsewhere", 1, 0, 7);
    let foreign = foreign_node.ask(fixture.now, NodeSet::only(NodeId(0)));
    for bytes in [&forged[..], &forged, &foreign, &again, b"junk", b""] {
        assert_eq!(fixture.server.handle_datagram(fixture.now, from(99), bytes), None);
    }
    assert_eq!(
        fixture.take_log(),
        [
            "warn packets ignored since the start: 1 not signed with a key of their cluster; the last \
             came from 192.168.0.99:5581"
        ]
    );
    fixture.advance(9_999);
    assert_eq!(fixture.take_log(), Vec::<String>::new());
    fixture.advance(1);
    assert_eq!(
        fixture.take_log(),
        ["warn packets ignored since the start: 2 not signed with a key of their cluster, 1 of a \
             cluster that is not served here, 1 replayed, 2 malformed; the last \
             came from 192.168.0.99:5581"]
    );
    fixture.advance(60_000);
    assert_eq!(fixture.take_log().len(), 1, "only that node1 is silent");
    assert_eq!(fixture.server.clusters[0].last_logged, []);
}

#[test]
fn logs_restart_address_change_silence_and_lost_answers() {
    let mut fixture = Fixture::after_hold_off();
    let mut one = node("web", 1, 0, 7);
    fixture.ask(&mut one, false);
    fixture.ask(&mut one, false);
    fixture.take_log();
    let mut again = node("web", 1, 0, 8);
    fixture.ask(&mut again, false);
    fixture.ask(&mut again, false);
    assert_eq!(fixture.take_log(), ["info web: node1 has restarted"]);
    let question = again.ask(fixture.now, NodeSet::EMPTY);
    fixture.server.handle_datagram(fixture.now, from(77), &question);
    assert_eq!(
        fixture.take_log(),
        ["warn web: node1 changed its address from 192.168.0.18:5581 to 192.168.0.77:5581"]
    );
    fixture.advance(30_000);
    assert_eq!(fixture.take_log(), ["warn web: node1 has been silent for 30 s"]);
    fixture.advance(30_000);
    assert!(fixture.take_log().is_empty());
    fixture.ask(&mut again, false);
    fixture.ask(&mut again, false);
    assert_eq!(fixture.take_log(), ["info web: node1 is back, at 192.168.0.18:5581"]);
    // its questions arrive, but the answers do not
    let mut deaf = node("web", 1, 1, 9);
    for _ in 0..21 {
        let question = deaf.ask(fixture.now, NodeSet::only(NodeId(1)));
        assert!(fixture.server.handle_datagram(fixture.now, from(19), &question).is_some());
        fixture.advance(500);
    }
    assert_eq!(
        fixture.take_log(),
        ["warn web: requests of node2 come from 192.168.0.19:5581, but it does not seem to \
             receive the answers: is UDP from this machine to it blocked?"]
    );
}
