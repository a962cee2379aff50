//! Tests with agents that are short shell scripts. The runner reaps all processes below this one,
//! so each test runs in a process of its own.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use kodo_node::io::{AgentCode, Exit, ProbeError, Token};
use kodo_processes::channel::Link;
use kodo_sys::seqpacket;

use super::program::{ActionTimes, Agent};
use super::runner::Runner;
use crate::agent::messages::{FromAgent, ToAgent};
use crate::helpers::has_run_in_own_process;

/// Long enough for a loaded machine.
const LONG: Duration = Duration::from_secs(20);
/// Common first lines of the agents. The action is the last argument.
const SCRIPT: &str =
    "#!/bin/sh\nPATH=/usr/bin:/bin\nfor action; do :; done\necho $action >> $STATE/actions\n";

/// The svc helper's side of a runner.
struct Fixture {
    link: Link,
    state: PathBuf,
}

/// Runs an OCF agent with the given shell cases. Returns whether the runner succeeded.
fn with_ocf_agent(actions: &str, times: ActionTimes, test: impl FnOnce(&mut Fixture)) -> bool {
    with_agent("test:agent", actions, times, test)
}

/// Runs an agent of any kind.
fn with_agent(
    name: &str,
    actions: &str,
    times: ActionTimes,
    test: impl FnOnce(&mut Fixture),
) -> bool {
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path().join("resource.d/test");
    std::fs::create_dir_all(&at).unwrap();
    let text = format!("{SCRIPT}case $action in\n{actions}\nesac\n");
    std::fs::write(at.join("agent"), text).unwrap();
    let executable = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(at.join("agent"), executable).unwrap();
    let state = directory.path().join("state");
    std::fs::create_dir(&state).unwrap();

    let own = [
        ("OCF_ROOT", directory.path().to_str().unwrap()),
        ("STATE", state.to_str().unwrap()),
        ("KODO_SERVICE", "db"),
        ("KODO_NODE", "node1"),
        ("OCF_RESKEY_size", "3"),
        ("OCF_RESKEY_1", "a b"),
        ("OCF_RESKEY_2", ""),
    ];
    let own = own.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let mut agent = Agent::new(name, own, times, Some(2), &state).unwrap();
    agent.program = at.join("agent");
    let (ours, theirs) = seqpacket::pair().unwrap();
    let words = std::fs::File::create(state.join("words")).unwrap();
    let runner_thread = std::thread::spawn(move || {
        let runner = Runner::new(agent, Link::new(theirs), words.into());
        runner.unwrap().run_until_stopped().unwrap()
    });
    let mut fixture = Fixture { link: Link::new(ours), state };
    test(&mut fixture);
    drop(fixture.link);
    let ended = runner_thread.join().unwrap();
    format!("{ended:?}") == format!("{:?}", ExitCode::SUCCESS)
}

fn times() -> ActionTimes {
    ActionTimes { start: LONG, stop: LONG, monitor: LONG, interval: LONG }
}

impl Fixture {
    fn send(&mut self, request: ToAgent) {
        self.link.send(&request).unwrap();
    }

    /// Returns the runner's next message, or `None` when the runner has ended.
    fn receive(&mut self) -> Option<FromAgent> {
        Some(self.link.receive().unwrap()?.0)
    }

    fn probe(&mut self, token: u32) -> Result<i16, ProbeError> {
        self.send(ToAgent::Probe(Token(token)));
        match self.receive() {
            Some(FromAgent::Probed(Token(answered), result)) if answered == token => result,
            other => panic!("{other:?}"),
        }
    }

    /// Sends a `Promote` or `Demote`, and waits for its result.
    fn change_role(&mut self, request: fn(Token) -> ToAgent, token: u32) -> Result<(), Exit> {
        self.send(request(Token(token)));
        match self.receive() {
            Some(FromAgent::Told(Token(answered), result)) if answered == token => result,
            other => panic!("{other:?}"),
        }
    }

    /// Asks the runner to stop, and waits for its end.
    fn stop(&mut self) {
        self.send(ToAgent::Stop);
        assert_eq!(self.receive(), None);
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.state.join(file)).unwrap_or_default()
    }

    fn actions(&self) -> Vec<String> {
        self.read("actions").lines().map(str::to_owned).collect()
    }

    /// Waits until an action has begun.
    fn wait_for_action(&self, action: &str) {
        let deadline = std::time::Instant::now() + LONG;
        while !self.actions().iter().any(|begun| begun == action) {
            assert!(std::time::Instant::now() < deadline, "no {action}");
            std::thread::yield_now();
        }
    }
}

#[test]
fn agent_is_started_monitored_and_stopped() {
    if has_run_in_own_process() {
        return;
    }
    let succeeded = with_ocf_agent("*) exit 0;;", times(), |fixture| {
        assert_eq!(fixture.probe(1), Ok(-1), "no score is set");
        fixture.stop();
        assert_eq!(fixture.actions(), ["start", "monitor", "stop"]);
    });
    assert!(succeeded);
}

#[test]
fn agent_gets_pacemakers_environment() {
    if has_run_in_own_process() {
        return;
    }
    let tells = "monitor) env > $STATE/told;;";
    let times = ActionTimes { monitor: Duration::from_secs(7), ..times() };
    with_ocf_agent(tells, times, |fixture| {
        assert_eq!(fixture.probe(1), Ok(-1));
        let told = fixture.read("told");
        for line in [
            "OCF_RA_VERSION_MAJOR=1",
            "OCF_RESOURCE_INSTANCE=db",
            "OCF_RESOURCE_PROVIDER=test",
            "OCF_RESOURCE_TYPE=agent",
            "OCF_RESKEY_size=3",
            "OCF_RESKEY_CRM_meta_timeout=7000",
            "OCF_RESKEY_CRM_meta_interval=20000",
            "OCF_RESKEY_CRM_meta_on_node=node1",
            "OCF_RESKEY_CRM_meta_clone_max=2",
            "OCF_RESKEY_CRM_meta_role=Unpromoted",
        ] {
            assert!(told.lines().any(|said| said == line), "{line}: {told}");
        }
        fixture.stop();
    });
}

#[test]
fn init_script_is_monitored_with_status() {
    if has_run_in_own_process() {
        return;
    }
    let script = "status) [ -e $STATE/dead ] && exit 3; echo $# > $STATE/told;;";
    let succeeded = with_agent("lsb:agent", script, times(), |fixture| {
        assert_eq!(fixture.probe(1), Ok(-1));
        assert_eq!(fixture.read("told"), "1\n", "it has no parameters");
        std::fs::write(fixture.state.join("dead"), "").unwrap();
        assert_eq!(fixture.probe(2), Err(ProbeError::Agent(AgentCode(7))));
        fixture.stop();
        assert_eq!(fixture.actions(), ["start", "status", "status", "stop"]);
    });
    assert!(succeeded);
}

#[test]
fn resource_script_gets_parameters_and_its_output_decides_health() {
    if has_run_in_own_process() {
        return;
    }
    let script = "status) echo \"$#,$1,$2\" > $STATE/told; cat $STATE/answer; exit 1;;";
    let succeeded = with_agent("resource_d:agent", script, times(), |fixture| {
        std::fs::write(fixture.state.join("answer"), "it is running\n").unwrap();
        assert_eq!(fixture.probe(1), Ok(-1));
        assert_eq!(fixture.read("told"), "3,a b,\n");
        std::fs::write(fixture.state.join("answer"), "it is not running\n").unwrap();
        assert_eq!(fixture.probe(2), Err(ProbeError::Agent(AgentCode(7))));
        fixture.stop();
    });
    assert!(succeeded);
}

#[test]
fn a_start_that_fails_ends_the_runner() {
    if has_run_in_own_process() {
        return;
    }
    let succeeded = with_ocf_agent("start) exit 5;;", times(), |fixture| {
        fixture.send(ToAgent::Probe(Token(1)));
        assert_eq!(fixture.receive(), None);
        assert_eq!(fixture.actions(), ["start"]);
    });
    assert!(!succeeded);
}

#[test]
fn monitor_waits_for_the_start_and_answers_the_newest_probe() {
    if has_run_in_own_process() {
        return;
    }
    let waits = "start) while ! [ -e $STATE/go ]; do sleep 0.01; done;;\nmonitor) exit 0;;";
    with_ocf_agent(waits, times(), |fixture| {
        fixture.send(ToAgent::Probe(Token(1)));
        fixture.send(ToAgent::Probe(Token(2)));
        fixture.wait_for_action("start");
        std::fs::write(fixture.state.join("go"), "").unwrap();
        let answered = fixture.receive();
        assert_eq!(answered, Some(FromAgent::Probed(Token(2), Ok(-1))), "the newest");
        fixture.stop();
    });
}

#[test]
fn failed_monitor_is_reported_with_its_exit_code() {
    if has_run_in_own_process() {
        return;
    }
    with_ocf_agent("monitor) exit 7;;", times(), |fixture| {
        let said = fixture.probe(1).unwrap_err();
        assert_eq!(said, ProbeError::Agent(AgentCode(7)));
        assert_eq!(said.to_string(), "its agent reports: not running (code 7)");
        fixture.stop();
    });
}

#[test]
fn hanging_monitor_is_killed_with_its_children() {
    if has_run_in_own_process() {
        return;
    }
    let hangs = "monitor) sleep 1000 & echo $! > $STATE/sleeper; wait;;";
    let times = ActionTimes { monitor: Duration::from_millis(300), ..times() };
    with_ocf_agent(hangs, times, |fixture| {
        assert_eq!(fixture.probe(1), Err(ProbeError::Timeout));
        let sleeper = PathBuf::from("/proc").join(fixture.read("sleeper").trim());
        let deadline = std::time::Instant::now() + LONG;
        // Orphans of this process may still wait to be reaped.
        let lives = |process: &Path| {
            let state = std::fs::read_to_string(process.join("stat")).unwrap_or_default();
            !state.is_empty() && !state.contains(") Z ")
        };
        while lives(&sleeper) {
            assert!(std::time::Instant::now() < deadline, "it lives on");
            std::thread::yield_now();
        }
        fixture.stop();
        assert_eq!(fixture.actions(), ["start", "monitor", "stop"]);
    });
}

#[test]
fn stop_interrupts_any_hanging_action() {
    if has_run_in_own_process() {
        return;
    }
    for hangs in ["start", "monitor", "promote"] {
        let actions = format!("{hangs}) sleep 1000;;");
        let succeeded = with_ocf_agent(&actions, times(), |fixture| {
            match hangs {
                "monitor" => fixture.send(ToAgent::Probe(Token(1))),
                _ => fixture.send(ToAgent::Promote(Token(1))),
            }
            fixture.wait_for_action(hangs);
            fixture.send(ToAgent::Stop);
            while fixture.receive().is_some() {}
            assert_eq!(fixture.actions().last().map(String::as_str), Some("stop"));
        });
        assert!(succeeded, "{hangs}");
    }
}

#[test]
fn failed_stop_makes_the_runner_exit_with_failure() {
    if has_run_in_own_process() {
        return;
    }
    assert!(!with_ocf_agent("stop) exit 1;;", times(), Fixture::stop));
}

#[test]
fn hanging_stop_is_not_interrupted_by_later_requests() {
    if has_run_in_own_process() {
        return;
    }
    let succeeded = with_ocf_agent("stop) exec sleep 1000;;", times(), |fixture| {
        fixture.send(ToAgent::Stop);
        fixture.wait_for_action("stop");
        // A second stop has no effect. The end of the helper stands for the kill.
        fixture.send(ToAgent::Stop);
        fixture.send(ToAgent::Probe(Token(1)));
    });
    assert!(!succeeded);
}

#[test]
fn monitor_fails_if_it_contradicts_the_promoted_role() {
    if has_run_in_own_process() {
        return;
    }
    // The instance is promoted while the file exists.
    let agent = "promote) touch $STATE/promoted; echo 7 > $KODO_PROMOTION_SCORE;;\n\
        demote) rm $STATE/promoted;;\n\
        monitor) [ -e $STATE/promoted ] && exit 8; exit 0;;";
    let succeeded = with_ocf_agent(agent, times(), |fixture| {
        assert_eq!(fixture.probe(1), Ok(-1));
        assert_eq!(fixture.change_role(ToAgent::Promote, 2), Ok(()));
        assert_eq!(fixture.probe(3), Ok(7), "promoted, and says how fit it is");
        std::fs::remove_file(fixture.state.join("promoted")).unwrap();
        let lost = Err(ProbeError::Agent(AgentCode::SUCCESS));
        assert_eq!(fixture.probe(4), lost, "it runs, but is not promoted");
        std::fs::write(fixture.state.join("promoted"), "").unwrap();
        assert_eq!(fixture.change_role(ToAgent::Demote, 5), Ok(()));
        assert_eq!(fixture.probe(6), Ok(7));
        std::fs::write(fixture.state.join("promoted"), "").unwrap();
        let alone = Err(ProbeError::Agent(AgentCode::PROMOTED));
        assert_eq!(fixture.probe(7), alone, "it promoted itself");
        fixture.stop();
    });
    assert!(succeeded);
}

#[test]
fn promoted_instance_is_demoted_before_its_stop() {
    if has_run_in_own_process() {
        return;
    }
    with_ocf_agent("*) exit 0;;", times(), |fixture| {
        assert_eq!(fixture.change_role(ToAgent::Promote, 1), Ok(()));
        fixture.stop();
        assert_eq!(fixture.actions(), ["start", "promote", "demote", "stop"]);
    });
}

#[test]
fn failed_promote_and_demote_are_reported() {
    if has_run_in_own_process() {
        return;
    }
    with_ocf_agent("promote) exit 1;;\ndemote) kill -9 $$;;", times(), |fixture| {
        assert_eq!(fixture.change_role(ToAgent::Promote, 1), Err(Exit::Code(1)));
        assert_eq!(fixture.change_role(ToAgent::Demote, 2), Err(Exit::Signal(9)));
        fixture.stop();
    });
}

#[test]
fn a_change_of_role_does_not_wait_for_a_monitor() {
    if has_run_in_own_process() {
        return;
    }
    let slow = "monitor) [ -e $STATE/fast ] || sleep 1000; exit 8;;\npromote) touch $STATE/fast;;";
    with_ocf_agent(slow, times(), |fixture| {
        fixture.send(ToAgent::Probe(Token(1)));
        fixture.wait_for_action("monitor");
        fixture.send(ToAgent::Promote(Token(2)));
        assert_eq!(fixture.receive(), Some(FromAgent::Told(Token(2), Ok(()))));
        let again = Some(FromAgent::Probed(Token(1), Ok(-1)));
        assert_eq!(fixture.receive(), again, "the monitor ran again");
        fixture.stop();
    });
}

#[test]
fn missing_agent_fails_the_start() {
    if has_run_in_own_process() {
        return;
    }
    let agent = Agent::new("test:none", [], times(), None, Path::new("/nowhere")).unwrap();
    let (_ours, theirs) = seqpacket::pair().unwrap();
    let words = std::fs::File::open("/dev/null").unwrap();
    let ended = Runner::new(agent, Link::new(theirs), words.into()).unwrap().run_until_stopped();
    assert_eq!(format!("{:?}", ended.unwrap()), format!("{:?}", ExitCode::FAILURE));
}

#[test]
fn program_name_selects_runner_or_score_tool() {
    if has_run_in_own_process() {
        return;
    }
    use super::{AgentProgram, role};
    assert_eq!(role("/usr/lib/kodo/ocf"), Some(AgentProgram::Runner));
    assert_eq!(role("/usr/sbin/crm_master"), Some(AgentProgram::Score));
    assert_eq!(role("crm_attribute"), Some(AgentProgram::Score));
    for other in ["init", "/init", "", "ocf-x"] {
        assert_eq!(role(other), None, "{other}");
    }
}
