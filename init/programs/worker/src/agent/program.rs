//! Runs an agent's program with its arguments and environment.
//!
//! Owns the variables that the resource agent API, Pacemaker's agents and Heartbeat's scripts
//! expect. Variables of the service's own environment take precedence.

use std::collections::BTreeMap;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;

use kodo_config::cluster::{self, Provider};
use kodo_config::start::PARAMETER;
use kodo_processes::spawn::{give, privileged};
use kodo_sys::Result;
use kodo_sys::process::{self, Spawn};

use super::score;

/// The same as for every service (see the svc helper). Only root could set a lower value.
const OOM_SCORE: i16 = 500;
/// The version of Pacemaker's features that agents see. Since 3.10 they use `crm_attribute` instead
/// of `crm_master`.
const FEATURES: &str = "3.16.2";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Start,
    Monitor,
    Promote,
    Demote,
    Stop,
}

impl Action {
    /// Returns the name of the action, which is the last argument of an agent of this kind.
    pub(crate) fn name(self, provider: &Provider) -> &'static str {
        match self {
            Action::Start => "start",
            Action::Monitor if !matches!(provider, Provider::Ocf(_)) => "status",
            Action::Monitor => "monitor",
            Action::Promote => "promote",
            Action::Demote => "demote",
            Action::Stop => "stop",
        }
    }
}

/// Time limits of actions, for the agent's environment. The supervisor uses the same ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ActionTimes {
    pub(crate) start: Duration,
    pub(crate) stop: Duration,
    pub(crate) monitor: Duration,
    /// Time from one monitor to the next.
    pub(crate) interval: Duration,
}

/// An agent, with the data that all its actions get.
#[derive(Debug)]
pub(crate) struct Agent {
    /// Its name in messages: `provider:type`.
    pub(crate) name: String,
    pub(crate) provider: Provider,
    pub(super) program: PathBuf,
    /// Its positional parameters.
    arguments: Vec<String>,
    environment: Vec<String>,
    pub(crate) times: ActionTimes,
    node: String,
    /// Number of instances in the cluster, if they can be promoted.
    pub(crate) clones: Option<u16>,
    /// The file with its promotion score.
    pub(crate) score: PathBuf,
}

impl Agent {
    /// The agent `provider:type`. `own` is the environment of this process, and `state` the
    /// directory where agents keep their state.
    pub(crate) fn new(
        name: &str,
        own: impl IntoIterator<Item = (String, String)>,
        times: ActionTimes,
        clones: Option<u16>,
        state: &Path,
    ) -> std::result::Result<Agent, String> {
        let (provider, kind) =
            name.split_once(':').ok_or_else(|| format!("{name} is not an agent"))?;
        let provider_kind = Provider::named(provider);
        let own: BTreeMap<String, String> = own.into_iter().collect();
        let variable = |name: &str| own.get(name).map_or("", String::as_str);
        let root = match variable("OCF_ROOT") {
            "" => Path::new(cluster::Agent::ROOT).parent(),
            root => Some(Path::new(root)),
        };
        let root = root.unwrap_or(Path::new("/"));
        let program = match provider_kind {
            Provider::Ocf(_) => root.join("resource.d").join(provider).join(kind),
            Provider::Lsb | Provider::ResourceD => Path::new(&provider_kind.directory()).join(kind),
        };
        let arguments = match provider_kind {
            Provider::Ocf(_) | Provider::Lsb => Vec::new(),
            Provider::ResourceD => {
                (1..).map_while(|n| own.get(&format!("{PARAMETER}{n}")).cloned()).collect()
            }
        };
        let score = state.join(score::FILE);
        let state = state.display().to_string();
        let root_text = root.display().to_string();
        let defaults = [
            ("OCF_ROOT", root_text.as_str()),
            ("OCF_RA_VERSION_MAJOR", "1"),
            ("OCF_RA_VERSION_MINOR", "1"),
            ("OCF_EXIT_REASON_PREFIX", "ocf-exit-reason:"),
            ("OCF_RESOURCE_INSTANCE", variable("KODO_SERVICE")),
            ("OCF_RESOURCE_PROVIDER", provider),
            ("OCF_RESOURCE_TYPE", kind),
            ("OCF_RESKEY_crm_feature_set", FEATURES),
            ("HA_RSCTMP", state.as_str()),
            ("HA_VARRUN", state.as_str()),
            // Agents log to standard error, and so to the node's log.
            ("HA_LOGFACILITY", "none"),
            ("HA_debug", "0"),
        ];
        let unset = defaults.into_iter().filter(|(name, _)| variable(name).is_empty());
        let mut environment: Vec<String> =
            own.iter().map(|(name, value)| format!("{name}={value}")).collect();
        environment.extend(unset.map(|(name, value)| format!("{name}={value}")));
        environment.push(format!("{}={}", score::VARIABLE, score.display()));
        Ok(Agent {
            name: name.to_owned(),
            provider: provider_kind,
            program,
            arguments,
            node: variable("KODO_NODE").to_owned(),
            environment,
            times,
            clones,
            score,
        })
    }

    /// Starts one action. `promoted` is the instance's present role. `outputs` are the standard
    /// output and the standard error of the action.
    pub(crate) fn run(
        &self,
        action: Action,
        promoted: bool,
        outputs: [BorrowedFd<'_>; 2],
    ) -> Result<process::Child> {
        let mut arguments = vec![self.program.display().to_string()];
        arguments.extend_from_slice(&self.arguments);
        arguments.push(action.name(&self.provider).to_owned());
        let mut environment = self.environment.clone();
        environment.extend(self.meta_attributes(action, promoted));
        let [output, error] = outputs;
        Spawn {
            program: &self.program,
            environment: &environment,
            oom_score: OOM_SCORE,
            ..privileged(&arguments, &[give(1, &output), give(2, &error)])
        }
        .start()
    }

    /// Runs the action `validate-all` to its end. An agent need not have it.
    pub(crate) fn validate(&self) -> Result<ExitCode> {
        const UNIMPLEMENTED: i32 = 3;
        let variables =
            self.environment.iter().cloned().chain(self.meta_attributes(Action::Start, false));
        let variables: Vec<String> = variables.collect();
        let status = Command::new(&self.program)
            .arg("validate-all")
            .envs(variables.iter().filter_map(|variable| variable.split_once('=')))
            .status()?;
        Ok(u8::from(!matches!(status.code(), Some(0 | UNIMPLEMENTED))).into())
    }

    /// The meta attributes that Pacemaker passes to an action.
    fn meta_attributes(&self, action: Action, promoted: bool) -> Vec<String> {
        let ActionTimes { start, stop, monitor, interval } = self.times;
        let (timeout, interval) = match action {
            Action::Start | Action::Promote => (start, Duration::ZERO),
            Action::Stop | Action::Demote => (stop, Duration::ZERO),
            Action::Monitor => (monitor, interval),
        };
        let mut meta = vec![
            ("name", action.name(&self.provider).to_owned()),
            ("timeout", timeout.as_millis().to_string()),
            ("interval", interval.as_millis().to_string()),
            ("on_node", self.node.clone()),
        ];
        if let Some(clones) = self.clones {
            let role = if promoted { "Promoted" } else { "Unpromoted" };
            let of_clones = [
                ("clone", "0".to_owned()),
                ("clone_max", clones.to_string()),
                ("clone_node_max", "1".to_owned()),
                ("promotable", "true".to_owned()),
                ("promoted_max", "1".to_owned()),
                ("promoted_node_max", "1".to_owned()),
                // Older agents look for these names to see whether they can be promoted.
                ("master_max", "1".to_owned()),
                ("master_node_max", "1".to_owned()),
                ("globally_unique", "false".to_owned()),
                ("notify", "false".to_owned()),
                ("role", role.to_owned()),
            ];
            meta.extend(of_clones);
        }
        let meta = meta.into_iter();
        meta.map(|(name, value)| format!("OCF_RESKEY_CRM_meta_{name}={value}")).collect()
    }
}
