//! The lab's commands, from the prompt, a second terminal or a script.
//!
//! Owns the syntax: it parses words into a [`Command`], and its error messages name the expected
//! word. A [`Session`] executes the command.

mod exec;
mod expr;
pub(crate) mod help;
pub(crate) mod script;

use std::net::IpAddr;
use std::str::FromStr;
use std::time::Duration;

use serde_json::{Value as Json, json};

pub(crate) use exec::{Outcome, Session};

use crate::error::{Error, Result};
use crate::lab::{FtpMode, Parting};
use crate::network::fabric::Direction;
use crate::network::mac::EtherType;
use expr::Expr;

/// Default timeout of `wait`.
const WAIT: Duration = Duration::from_secs(60);

/// Actions on a machine's power and processor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Switch {
    On,
    Off,
    Reset,
    Button,
    Nmi,
    Pause,
    Resume,
    Stall,
    Unstall,
    FailDisk,
    HangDisk,
    UnhangDisk,
}

/// Actions on a disk that can be plugged into a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DiskAction {
    /// With so many megabytes.
    New(u64),
    Fill,
    Plug(String),
    Pull(String),
}

/// A fault on a cable. Probabilities are 0 to 1.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Fault {
    Drop,
    /// Frames arrive later by the first time, plus at most the second.
    Delay(Duration, Duration),
    Loss(f64),
    Duplicate(f64),
    /// Frames are held back for this long, and later ones overtake them.
    Reorder(f64, Option<Duration>),
    Corrupt(f64),
    /// Frames of these EtherTypes do not pass; with an empty list, all pass.
    Filter(Vec<EtherType>),
    /// Random bytes per second.
    Noise(u32),
}

/// One command; [`help`] describes each.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Command {
    Help(Option<String>),
    Status,
    Cables,
    /// Prints the addresses of the nodes' APIs on this host.
    Nodes,
    /// Switches one machine; `None` for all machines.
    Power(Switch, Option<String>),
    Heat(String, u8),
    /// Acts on the disk with this serial number.
    Disk(String, DiskAction),
    /// Cuts a cable. With a delay, the carrier is lost only after that delay.
    Cut(String, Option<Duration>),
    /// Puts a cable back and ends its faults; `None` for all cables.
    Heal(Option<String>),
    Part(Parting),
    Join(Parting),
    Fault(String, Fault, Direction),
    /// Sends an order to the API of a node, or of the first one that answers.
    Ask {
        node: Option<String>,
        /// The text for the timeline.
        what: String,
        order: &'static str,
        body: Json,
    },
    Console(String, usize),
    /// Starts to show new lines of a console, or stops.
    Watch(Option<String>),
    Type(String, String),
    /// Shows the timeline, or only so many of its last lines.
    Timeline(Option<usize>),
    Judge,
    Mark,
    Wait(Expr, Duration),
    Expect(Expr),
    Idle(Duration),
    Stranger(String, IpAddr),
    Ftp(FtpMode),
    Note(String),
    Save,
    Quit,
}

impl Command {
    /// Parses one line; `None` for a blank line or a comment.
    pub(crate) fn parse(line: &str) -> Result<Option<Self>> {
        let words = words(line)?;
        let Some((verb, rest)) = words.split_first() else {
            return Ok(None);
        };
        let mut words = Words { verb, rest };
        let command = words.command(line)?;
        words.end()?;
        Ok(Some(command))
    }
}

/// Splits a line at blanks. Double quotes keep blanks, `#` begins a comment.
fn words(line: &str) -> Result<Vec<String>> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quoted = false;
    for letter in line.chars() {
        match letter {
            '"' => {
                quoted = !quoted;
                word.get_or_insert_default();
            }
            '#' if !quoted && word.is_none() => break,
            blank if blank.is_whitespace() && !quoted => words.extend(word.take()),
            letter => word.get_or_insert_default().push(letter),
        }
    }
    if quoted {
        return Err(Error::Command("a double quote is not closed".to_owned()));
    }
    words.extend(word);
    Ok(words)
}

struct Words<'a> {
    verb: &'a str,
    rest: &'a [String],
}

impl<'a> Words<'a> {
    fn command(&mut self, line: &str) -> Result<Command> {
        let machine = |words: &mut Self, switch| {
            let node = words.word("a node, or `all`")?;
            let node = (node != "all").then(|| node.to_owned());
            Ok(Command::Power(switch, node))
        };
        Ok(match self.verb {
            "help" | "?" => Command::Help(self.optional().map(str::to_owned)),
            "status" => Command::Status,
            "cables" => Command::Cables,
            "nodes" => Command::Nodes,
            "power" => {
                let switch = match self.word("on, off, reset or button")? {
                    "on" => Switch::On,
                    "off" => Switch::Off,
                    "reset" => Switch::Reset,
                    "button" => Switch::Button,
                    other => return Err(self.bad(other, "on, off, reset or button")),
                };
                return machine(self, switch);
            }
            "reset" => return machine(self, Switch::Reset),
            "nmi" => return machine(self, Switch::Nmi),
            "pause" => return machine(self, Switch::Pause),
            "resume" => return machine(self, Switch::Resume),
            "stall" => return machine(self, Switch::Stall),
            "unstall" => return machine(self, Switch::Unstall),
            "faildisk" => return machine(self, Switch::FailDisk),
            "hangdisk" => return machine(self, Switch::HangDisk),
            "unhangdisk" => return machine(self, Switch::UnhangDisk),
            "disk" => self.disk()?,
            "heat" => {
                let node = self.owned("a node")?;
                Command::Heat(node, self.number("degrees Celsius")?)
            }
            "cut" => Command::Cut(self.owned("a cable")?, self.optional_time()),
            "heal" => {
                let what = self.word("a cable, two stations, or `all`")?;
                if self.rest.is_empty() {
                    Command::Heal((what != "all").then(|| what.to_owned()))
                } else {
                    Command::Join(self.between(what)?)
                }
            }
            "part" => {
                let from = self.word("two stations: `part node1 node3`")?;
                let parting = self.between(from)?;
                Command::Part(match self.optional() {
                    None => parting,
                    Some("on") => parting.on(self.word("a switch or cable after `on`")?),
                    Some(other) => return Err(self.bad(other, "on SWITCH, or nothing")),
                })
            }
            "drop" | "delay" | "loss" | "dup" | "reorder" | "corrupt" | "oneway" | "filter"
            | "noise" => self.fault()?,
            "move" | "maintenance" | "manage" | "unmanage" | "standby" | "online" => {
                self.order()?
            }
            "takeover" | "drill" | "halt" => self.order_to_node()?,
            "console" => {
                let node = self.owned("a node")?;
                Command::Console(node, self.lines()?.unwrap_or(30))
            }
            "watch" => {
                let node = self.owned("a node, or `off`")?;
                Command::Watch((node != "off").then_some(node))
            }
            "type" => Command::Type(self.owned("a node")?, self.all()),
            "timeline" => Command::Timeline(self.lines()?),
            "judge" => Command::Judge,
            "mark" => Command::Mark,
            "wait" => {
                let (text, within) = self.expression()?;
                Command::Wait(Expr::parse(&text)?, within.unwrap_or(WAIT))
            }
            "expect" => {
                let (text, within) = self.expression()?;
                if within.is_some() {
                    return Err(Error::Command(
                        "`expect` is about now; `wait … within …` waits".to_owned(),
                    ));
                }
                Command::Expect(Expr::parse(&text)?)
            }
            "idle" => Command::Idle(self.time("how long")?),
            "stranger" => {
                let name = self.owned("a name for it")?;
                let address = self.word("its address")?;
                let parsed = address.parse().map_err(|_| self.bad(address, "an IP address"));
                Command::Stranger(name, parsed?)
            }
            "ftp" => Command::Ftp(match self.optional() {
                None | Some("passive") => FtpMode::Passive,
                Some("active") => FtpMode::Active,
                Some(other) => return Err(self.bad(other, "active or passive")),
            }),
            "note" => Command::Note(self.all()),
            "save" => Command::Save,
            "quit" | "exit" => Command::Quit,
            other => {
                let near = help::nearest(other)
                    .map(|near| format!(" Did you mean `{near}`?"))
                    .unwrap_or_default();
                let line = line.trim();
                return Err(Error::Command(format!(
                    "`{line}`: there is no command `{other}`.{near} `help` lists them."
                )));
            }
        })
    }

    fn disk(&mut self) -> Result<Command> {
        const ACTIONS: &str = "new, fill, plug or pull";
        let word = self.word(ACTIONS)?;
        let serial = self.owned("a serial number")?;
        let action = match word {
            "new" => DiskAction::New(self.number("its size in MB")?),
            "fill" => DiskAction::Fill,
            "plug" => DiskAction::Plug(self.owned("a node")?),
            "pull" => DiskAction::Pull(self.owned("a node")?),
            other => return Err(self.bad(other, ACTIONS)),
        };
        Ok(Command::Disk(serial, action))
    }

    /// An order for the cluster, which any node can take.
    fn order(&mut self) -> Result<Command> {
        let what = format!("{} {}", self.verb, self.rest.join(" "));
        let (order, body) = match self.verb {
            "move" => {
                let group = self.word("a group")?;
                let node = self.word("a node")?;
                let mut body = json!({"group": group, "node": node});
                match self.optional() {
                    None => {}
                    Some("once") => body["once"] = true.into(),
                    Some(other) => return Err(self.bad(other, "once, or nothing")),
                }
                ("move", body)
            }
            "maintenance" => match self.word("on or off")? {
                state @ ("on" | "off") => ("maintenance", json!({"on": state == "on"})),
                other => return Err(self.bad(other, "on or off")),
            },
            "manage" | "unmanage" => {
                let group = self.word("a group")?;
                ("manage", json!({"group": group, "on": self.verb == "manage"}))
            }
            _ => {
                let node = self.word("a node")?;
                ("standby", json!({"node": node, "on": self.verb == "standby"}))
            }
        };
        Ok(Command::Ask { node: None, what, order, body })
    }

    /// An order that concerns the node that gets it.
    fn order_to_node(&mut self) -> Result<Command> {
        let (node, order, kinds) = match self.verb {
            "takeover" => ("the node that is to take over", "takeover-anyway", None),
            "drill" => ("a node", "drill", Some("service-kill, kernel-panic or pid1-stuck")),
            _ => ("a node", "halt", Some("power-off or reboot")),
        };
        let node = Some(self.owned(node)?);
        let kind = kinds.map(|kinds| self.word(kinds)).transpose()?;
        let (what, body) = match kind {
            None => (self.verb.to_owned(), json!({})),
            Some(kind) => (format!("{} {kind}", self.verb), json!({"kind": kind})),
        };
        Ok(Command::Ask { node, what, order, body })
    }

    fn fault(&mut self) -> Result<Command> {
        let cable = self.owned("a cable")?;
        if self.verb == "oneway" {
            let from = self.owned("the end whose frames are lost")?;
            return Ok(Command::Fault(cable, Fault::Drop, Direction::From(from)));
        }
        let fault = match self.verb {
            "drop" => Fault::Drop,
            "delay" => {
                let delay = self.time("how long")?;
                let jitter = self.optional_time();
                Fault::Delay(delay, jitter.unwrap_or_default())
            }
            "loss" => Fault::Loss(self.chance()?),
            "dup" => Fault::Duplicate(self.chance()?),
            "reorder" => {
                let chance = self.chance()?;
                Fault::Reorder(chance, self.optional_time())
            }
            "corrupt" => Fault::Corrupt(self.chance()?),
            "noise" => Fault::Noise(self.number("random bytes a second")?),
            _ => {
                let mut kinds = Vec::new();
                while let [word, rest @ ..] = self.rest
                    && word != "from"
                    && word != "to"
                {
                    if word != "none" {
                        kinds.push(word.parse().map_err(Error::Command)?);
                    }
                    self.rest = rest;
                }
                Fault::Filter(kinds)
            }
        };
        let direction = match self.optional() {
            None => Direction::Both,
            Some("from") => Direction::From(self.owned("an end of the cable")?),
            Some("to") => Direction::To(self.owned("an end of the cable")?),
            Some(other) => return Err(self.bad(other, "from END, to END, or nothing")),
        };
        Ok(Command::Fault(cable, fault, direction))
    }

    /// Parses the rest of `A B` or `A -> B`.
    fn between(&mut self, from: &str) -> Result<Parting> {
        let wanted = "a second station, or `->` and one";
        Ok(match self.word(wanted)? {
            // `to` exists because a shell would treat `>` as a redirection.
            "->" | "to" => Parting::one_way(from, self.word("the host that receives nothing")?),
            to => Parting::between(from, to),
        })
    }

    /// Joins `A and B … [within TIME]` back into a text.
    fn expression(&mut self) -> Result<(String, Option<Duration>)> {
        let rest = std::mem::take(&mut self.rest);
        let (words, within) = match rest {
            [words @ .., last, time] if last == "within" => (words, Some(time)),
            words => (words, None),
        };
        let within = within
            .map(|time| duration(time).ok_or_else(|| self.bad(time, "a time like 20s or 500ms")));
        // Restores the quotes around words with blanks.
        let quoted =
            |word: &String| if word.contains(' ') { format!("\"{word}\"") } else { word.clone() };
        let words: Vec<String> = words.iter().map(quoted).collect();
        Ok((words.join(" "), within.transpose()?))
    }

    fn optional(&mut self) -> Option<&'a str> {
        let (first, rest) = self.rest.split_first()?;
        self.rest = rest;
        Some(first)
    }

    fn word(&mut self, what: &str) -> Result<&'a str> {
        self.optional().ok_or_else(|| Error::Command(format!("`{}` needs {what}", self.verb)))
    }

    fn owned(&mut self, what: &str) -> Result<String> {
        self.word(what).map(str::to_owned)
    }

    fn all(&mut self) -> String {
        std::mem::take(&mut self.rest).join(" ")
    }

    fn number<T: FromStr>(&mut self, what: &str) -> Result<T> {
        let word = self.word(what)?;
        word.parse().map_err(|_| self.bad(word, what))
    }

    fn lines(&mut self) -> Result<Option<usize>> {
        let lines = !self.rest.is_empty();
        lines.then(|| self.number("a number of lines")).transpose()
    }

    fn time(&mut self, what: &str) -> Result<Duration> {
        let word = self.word(&format!("{what}, like 20s or 500ms"))?;
        duration(word).ok_or_else(|| self.bad(word, "a time like 20s or 500ms"))
    }

    fn optional_time(&mut self) -> Option<Duration> {
        let time = self.rest.first().and_then(|word| duration(word))?;
        self.rest = &self.rest[1..];
        Some(time)
    }

    fn chance(&mut self) -> Result<f64> {
        let word = self.word("a chance like 30%")?;
        let number: Option<f64> = word.trim_end_matches('%').parse().ok();
        let fits = number.filter(|percent| (0.0..=100.0).contains(percent));
        fits.map(|percent| percent / 100.0).ok_or_else(|| self.bad(word, "a chance like 30%"))
    }

    fn end(&self) -> Result<()> {
        match self.rest {
            [] => Ok(()),
            rest => Err(Error::Command(format!(
                "`{}` does not know what to do with `{}`",
                self.verb,
                rest.join(" ")
            ))),
        }
    }

    fn bad(&self, word: &str, wanted: &str) -> Error {
        Error::Command(format!("`{}` needs {wanted}, not `{word}`", self.verb))
    }
}

/// Parses `250ms`, `2s`, `1.5s`, `3min`; a number without a unit is in milliseconds.
pub(crate) fn duration(text: &str) -> Option<Duration> {
    let at =
        text.find(|letter: char| !letter.is_ascii_digit() && letter != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(at);
    let scale = match unit {
        "ms" | "" => 0.001,
        "s" => 1.0,
        "min" => 60.0,
        _ => return None,
    };
    let seconds = number.parse::<f64>().ok()? * scale;
    Duration::try_from_secs_f64(seconds).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Command {
        Command::parse(line).unwrap().unwrap()
    }

    #[test]
    fn commands_read() {
        let own = str::to_owned;
        let node = |name| Some(own(name));
        let both = Parting::between("node1", "node3");
        let one_way = Parting::one_way("node1", "node3");
        let delay = Fault::Delay(Duration::from_millis(50), Duration::from_millis(20));
        let filter = Fault::Filter(vec![EtherType::KODO, EtherType(0x1234)]);
        let from = || Direction::From(own("node1"));
        let fault = |cable, fault, direction| Command::Fault(own(cable), fault, direction);
        for (line, command) in [
            ("power off node1 # now", Command::Power(Switch::Off, node("node1"))),
            ("power on all", Command::Power(Switch::On, None)),
            ("pause node2", Command::Power(Switch::Pause, node("node2"))),
            ("heat node1 97", Command::Heat(own("node1"), 97)),
            ("cut crossover", Command::Cut(own("crossover"), None)),
            ("cut lan 750ms", Command::Cut(own("lan"), Some(Duration::from_millis(750)))),
            ("heal all", Command::Heal(None)),
            ("part node1 node3", Command::Part(both.clone())),
            ("heal node1 node3", Command::Join(both)),
            ("part node1 to node3", Command::Part(one_way.clone())),
            ("heal node1 -> node3", Command::Join(one_way.clone())),
            ("part node1 -> node3 on lan", Command::Part(one_way.on("lan"))),
            ("loss lan-node1 30% from node1", fault("lan-node1", Fault::Loss(0.3), from())),
            ("delay crossover 50ms 20ms", fault("crossover", delay, Direction::Both)),
            ("oneway crossover node1", fault("crossover", Fault::Drop, from())),
            (
                "filter lan-node1 kodo 0x1234 to node1",
                fault("lan-node1", filter, Direction::To(own("node1"))),
            ),
            ("filter lan-node1 none", fault("lan-node1", Fault::Filter(vec![]), Direction::Both)),
            ("note a  \"b  c\"", Command::Note(own("a b  c"))),
            ("idle 1.5s", Command::Idle(Duration::from_millis(1500))),
        ] {
            assert_eq!(parsed(line), command, "{line}");
        }
        assert_eq!(Command::parse("   # nothing").unwrap(), None);
        let waits = parsed("wait client = node2 and vip = node2 within 5s");
        assert!(matches!(waits, Command::Wait(_, time) if time.as_secs() == 5));
        let waits = parsed("wait log node1 \"taking over\"");
        assert!(matches!(waits, Command::Wait(_, WAIT)));
    }

    #[test]
    fn orders_are_those_of_the_api() {
        for (line, to, told, path, json) in [
            (
                "move www node2",
                None,
                "move www node2",
                "move",
                json!({"group": "www", "node": "node2"}),
            ),
            (
                "move www node2 once",
                None,
                "move www node2 once",
                "move",
                json!({"group": "www", "node": "node2", "once": true}),
            ),
            ("maintenance off", None, "maintenance off", "maintenance", json!({"on": false})),
            ("unmanage www", None, "unmanage www", "manage", json!({"group": "www", "on": false})),
            (
                "online node1",
                None,
                "online node1",
                "standby",
                json!({"node": "node1", "on": false}),
            ),
            ("takeover node2", Some("node2"), "takeover", "takeover-anyway", json!({})),
            ("halt node1 reboot", Some("node1"), "halt reboot", "halt", json!({"kind": "reboot"})),
        ] {
            let command = Command::Ask {
                node: to.map(str::to_owned),
                what: told.to_owned(),
                order: path,
                body: json,
            };
            assert_eq!(parsed(line), command, "{line}");
        }
    }

    #[test]
    fn mistakes_are_explained() {
        for (line, why) in [
            ("power sideways node1", "`power` needs on, off, reset or button, not `sideways`"),
            ("cut", "`cut` needs a cable"),
            ("heat node1 much", "`heat` needs degrees Celsius, not `much`"),
            ("move www node2 twice", "`move` needs once, or nothing, not `twice`"),
            ("maintenance", "`maintenance` needs on or off"),
            ("loss crossover lots", "`loss` needs a chance like 30%, not `lots`"),
            ("part node1", "`part` needs a second station, or `->` and one"),
            ("part node1 node2 node3", "`part` needs on SWITCH, or nothing, not `node3`"),
            ("status now", "`status` does not know what to do with `now`"),
            ("stauts", "Did you mean `status`?"),
            ("note \"a", "not closed"),
            ("filter lan-node1 ip4 kodo", "EtherType"),
            ("wait client = node1 within soon", "20s"),
        ] {
            let message = Command::parse(line).unwrap_err().to_string();
            assert!(message.contains(why), "{line}: {message}");
        }
    }

    #[test]
    fn times_read() {
        assert_eq!(duration("250"), Some(Duration::from_millis(250)));
        assert_eq!(duration("2min"), Some(Duration::from_secs(120)));
        for bad in ["", "s", "1h", "-1s", "1.2.3s"] {
            assert_eq!(duration(bad), None, "{bad}");
        }
    }
}
