//! Compiles a seccomp profile in the containers' JSON format to the filter that the kernel runs
//! before every system call.
//!
//! Profiles have the same meaning as for runc and libseccomp. A rule without `args` replaces all
//! other rules of its call. Of the rules with `args`, the first match counts. Several conditions on
//! one argument are alternatives. `includes` and `excludes` are evaluated for a node: x86-64, and a
//! service with no capability but `CAP_NET_BIND_SERVICE`. This code runs on the operator's host
//! only: a node has the filters in its image and reads no JSON.

mod program;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::de::{Error as _, IgnoredAny};
use serde::{Deserialize, Deserializer};
use syscalls::{Errno, x86_64};

use crate::cluster::{Cluster, Seccomp, ServiceKind};
use crate::diagnostic::{Diagnostic, DiagnosticSink, Severity};
use crate::shared::text;
use crate::shared::value::closest_match;

/// The profile of all services without one of their own, and of the node's own children.
pub const COMMON: &str = include_str!("../../../../../../image/seccomp.json");

/// The kernel version of the images, for `minKernel`.
const KERNEL: (u32, u32) = (6, 12);
/// The only capability that a service can have.
const HELD_CAPABILITY: &str = "CAP_NET_BIND_SERVICE";

/// A compiled profile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filter {
    /// The instructions, each a `struct sock_filter`.
    pub program: Vec<u8>,
    /// Names in the profile that are not a system call of any Linux architecture.
    pub unknown: BTreeSet<String>,
}

/// The filters of services, by the service's name.
pub type Filters = BTreeMap<String, Filter>;

/// Compiles a profile.
///
/// # Errors
/// The place of the mistake and the reason: `LINE:COLUMN: WHY`.
pub fn compile(profile: &str) -> Result<Filter, String> {
    let profile: Profile = serde_json::from_str(profile).map_err(|error| {
        let text = error.to_string();
        let (why, _) = text.rsplit_once(" at line ").unwrap_or((&text, ""));
        format!("{}:{}: {why}", error.line(), error.column())
    })?;
    let (verdicts, unknown) = profile.verdicts();
    let program = program::assemble(&verdicts)
        .ok_or("1:1: the filter is too long for the kernel; it has too many conditions")?;
    Ok(Filter { program, unknown })
}

/// Compiles the profiles that the services of a cluster file name, and warns of unknown calls in
/// them. `text` and `path` are those of the cluster file.
///
/// # Errors
/// All profiles that cannot be read or compiled.
pub fn filters(
    cluster: &Cluster,
    text: &str,
    path: &Path,
) -> Result<(Filters, Vec<Diagnostic>), Vec<Diagnostic>> {
    let file = path.display().to_string();
    let base = path.parent().unwrap_or(Path::new(""));
    let mut sink = DiagnosticSink::new(&file, text);
    let mut all = Filters::new();
    for service in &cluster.services {
        let ServiceKind::Root(root) = &service.kind else {
            continue;
        };
        let Seccomp::Profile(path) = &root.seccomp else {
            continue;
        };
        let place = path.span();
        let path = path.get_ref();
        let profile = match text::read(&base.join(path)) {
            Ok(profile) => profile,
            Err(error) => {
                let wrong = format!("the seccomp profile {path} cannot be read: {error}");
                sink.error(place, wrong).help(
                    "correct the path, which is relative to the cluster file; \"none\" \
                     disables the profile",
                );
                continue;
            }
        };
        match compile(&profile) {
            Ok(filter) => {
                for name in &filter.unknown {
                    if sink.is_full(Severity::Warning) {
                        break;
                    }
                    warn_of_unknown_syscall(&mut sink, place.clone(), path, name);
                }
                all.insert(service.name.clone(), filter);
            }
            Err(why) => {
                sink.error(place, format!("the seccomp profile {path} is invalid"))
                    .because(format!("{path}:{why}"))
                    .help("use the format of podman and Docker; image/seccomp.json is an example");
            }
        }
    }
    if sink.has_errors() { Err(sink.finish()) } else { Ok((all, sink.finish())) }
}

fn warn_of_unknown_syscall(
    sink: &mut DiagnosticSink<'_>,
    place: core::ops::Range<usize>,
    path: &str,
    name: &str,
) {
    let known = x86_64::Sysno::iter().map(|call| call.name());
    let help = match closest_match(name, known) {
        Some(near) => format!("did you mean `{near}`?"),
        None => "ignore this if it is a system call of a newer kernel".to_owned(),
    };
    let wrong = format!("the seccomp profile {path} names the unknown system call `{name}`");
    sink.warning(place, wrong).because("this entry has no effect").help(help);
}

/// What the kernel does with a call: `SECCOMP_RET_*` and its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ReturnValue(u32);

impl ReturnValue {
    const fn errno(number: u16) -> ReturnValue {
        // `SECCOMP_RET_ERRNO`, with the error number in the lower 16 bits.
        ReturnValue(0x0005_0000 | number as u32)
    }
}

/// The rules for a system call. The first one whose conditions all hold gives the answer.
#[derive(Clone, Debug, PartialEq, Eq)]
struct SyscallPolicy {
    rules: Vec<(Vec<Condition>, ReturnValue)>,
    otherwise: ReturnValue,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Profile {
    default_action: Action,
    default_errno_ret: Option<u16>,
    default_errno: Option<ErrnoName>,
    #[serde(default)]
    syscalls: Vec<Rule>,
    // Ignored: other architectures always get one answer, and flags change nothing.
    #[serde(rename = "architectures")]
    _architectures: Option<IgnoredAny>,
    #[serde(rename = "archMap")]
    _arch_map: Option<IgnoredAny>,
    #[serde(rename = "flags")]
    _flags: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Rule {
    name: Option<String>,
    #[serde(default)]
    names: Vec<String>,
    action: Action,
    errno_ret: Option<u16>,
    errno: Option<ErrnoName>,
    args: Option<Vec<Condition>>,
    includes: Option<RuleConditions>,
    excludes: Option<RuleConditions>,
    #[serde(rename = "comment")]
    _comment: Option<IgnoredAny>,
}

/// The actions that need no other process to decide. `SCMP_ACT_NOTIFY` and `SCMP_ACT_TRACE` do.
#[derive(Clone, Copy, Deserialize)]
enum Action {
    #[serde(rename = "SCMP_ACT_ALLOW")]
    Allow,
    #[serde(rename = "SCMP_ACT_LOG")]
    Log,
    #[serde(rename = "SCMP_ACT_ERRNO")]
    Errno,
    #[serde(rename = "SCMP_ACT_TRAP")]
    Trap,
    #[serde(rename = "SCMP_ACT_KILL", alias = "SCMP_ACT_KILL_THREAD")]
    KillThread,
    #[serde(rename = "SCMP_ACT_KILL_PROCESS")]
    KillProcess,
}

impl Action {
    /// The kernel's answer for this action. The default error number is `EPERM`.
    fn answer(self, name: Option<&ErrnoName>, number: Option<u16>) -> ReturnValue {
        // The `SECCOMP_RET_*` values of <linux/seccomp.h>.
        match self {
            Action::Allow => ReturnValue(0x7fff_0000),
            Action::Log => ReturnValue(0x7ffc_0000),
            Action::Errno => ReturnValue::errno(name.map(|name| name.0).or(number).unwrap_or(1)),
            Action::Trap => ReturnValue(0x0003_0000),
            Action::KillThread => ReturnValue(0),
            Action::KillProcess => ReturnValue(0x8000_0000),
        }
    }
}

/// An error number, written by its name, such as `EPERM`.
struct ErrnoName(u16);

impl<'de> Deserialize<'de> for ErrnoName {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text = String::deserialize(from)?;
        let is = |number: &u16| Errno::new(i32::from(*number)).name() == Some(&text);
        // All error numbers of Linux are below 200.
        let found = (1..200).find(is).map(ErrnoName);
        found.ok_or_else(|| D::Error::custom(format!("`{text}` is not an errno name")))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Condition {
    #[serde(deserialize_with = "deserialize_argument_index")]
    index: u8,
    #[serde(rename = "op")]
    compare: Compare,
    /// The value to compare with. For a masked comparison, the mask.
    value: u64,
    /// The expected value of the masked argument.
    #[serde(default)]
    value_two: u64,
}

fn deserialize_argument_index<'de, D: Deserializer<'de>>(from: D) -> Result<u8, D::Error> {
    let index = u8::deserialize(from)?;
    match index {
        0..6 => Ok(index),
        _ => Err(D::Error::custom("a system call has arguments 0 to 5")),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
enum Compare {
    #[serde(rename = "SCMP_CMP_EQ")]
    Equal,
    #[serde(rename = "SCMP_CMP_NE")]
    NotEqual,
    #[serde(rename = "SCMP_CMP_LT")]
    Less,
    #[serde(rename = "SCMP_CMP_LE")]
    AtMost,
    #[serde(rename = "SCMP_CMP_GE")]
    AtLeast,
    #[serde(rename = "SCMP_CMP_GT")]
    Greater,
    #[serde(rename = "SCMP_CMP_MASKED_EQ")]
    Masked,
}

/// Conditions on the node and the service for a rule.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct RuleConditions {
    arches: Option<Vec<String>>,
    caps: Option<Vec<String>>,
    #[serde(default, deserialize_with = "deserialize_kernel_version")]
    min_kernel: Option<(u32, u32)>,
}

fn deserialize_kernel_version<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<(u32, u32)>, D::Error> {
    let Some(text) = Option::<String>::deserialize(from)? else {
        return Ok(None);
    };
    let parts = text.split_once('.');
    let read = parts.and_then(|(major, minor)| Some((major.parse().ok()?, minor.parse().ok()?)));
    let read =
        read.ok_or_else(|| D::Error::custom(format!("`{text}` is not a version such as 4.8")))?;
    Ok(Some(read))
}

impl Rule {
    /// Whether the rule's `includes` and `excludes` select a service on a node.
    fn applies(&self) -> bool {
        let here = |arch: &String| arch == "amd64";
        let held = |cap: &String| cap == HELD_CAPABILITY;
        let list = |list| Option::as_deref(list).unwrap_or_default();
        let includes = self.includes.as_ref().is_none_or(|only| {
            let arches = list(&only.arches);
            (arches.is_empty() || arches.iter().any(here))
                && list(&only.caps).iter().all(held)
                && only.min_kernel.is_none_or(|least| KERNEL >= least)
        });
        let excludes = self.excludes.as_ref().is_some_and(|not| {
            list(&not.arches).iter().any(here)
                || list(&not.caps).iter().any(held)
                || not.min_kernel.is_some_and(|least| KERNEL >= least)
        });
        includes && !excludes
    }

    /// The alternatives of a rule. All conditions of one must hold; an empty one always does.
    fn alternatives(&self) -> Vec<Vec<Condition>> {
        let conditions = self.args.clone().unwrap_or_default();
        let arguments: BTreeSet<u8> = conditions.iter().map(|one| one.index).collect();
        if arguments.len() < conditions.len() {
            return conditions.into_iter().map(|one| vec![one]).collect();
        }
        vec![conditions]
    }
}

impl Profile {
    /// The policies of all system calls, each with the first number to which it applies, and the
    /// names that are not a system call.
    fn verdicts(&self) -> (Vec<(u32, SyscallPolicy)>, BTreeSet<String>) {
        let name = self.default_errno.as_ref();
        let number = self.default_errno_ret;
        let otherwise = self.default_action.answer(name, number);
        let default = SyscallPolicy { rules: Vec::new(), otherwise };
        let mut unknown = BTreeSet::new();
        let mut calls: BTreeMap<u32, SyscallPolicy> = BTreeMap::new();
        // The numbers of calls that have a rule without conditions.
        let mut settled = BTreeSet::new();
        for rule in self.syscalls.iter().filter(|rule| rule.applies()) {
            let answer = rule.action.answer(rule.errno.as_ref(), rule.errno_ret);
            for name in rule.name.iter().chain(&rule.names) {
                let number = name.parse::<x86_64::Sysno>().map(|call| call.id());
                let Some(number) = number.ok().and_then(|id| u32::try_from(id).ok()) else {
                    if !exists_on_other_architecture(name) {
                        unknown.insert(name.clone());
                    }
                    continue;
                };
                if answer == otherwise || settled.contains(&number) {
                    continue;
                }
                let verdict = calls.entry(number).or_insert_with(|| default.clone());
                for conditions in rule.alternatives() {
                    if conditions.is_empty() {
                        settled.insert(number);
                        *verdict = SyscallPolicy { rules: Vec::new(), otherwise: answer };
                    } else {
                        verdict.rules.push((conditions, answer));
                    }
                }
            }
        }
        let beyond = calls.keys().next_back().map_or(0, |last| last + 1);
        let mut verdicts: Vec<(u32, SyscallPolicy)> = Vec::new();
        for number in 0..=beyond {
            let verdict = calls.get(&number).unwrap_or(&default);
            if verdicts.last().is_none_or(|(_, last)| last != verdict) {
                verdicts.push((number, verdict.clone()));
            }
        }
        (verdicts, unknown)
    }
}

/// Whether another architecture has a call with this name. Profiles are written for all
/// architectures.
fn exists_on_other_architecture(name: &str) -> bool {
    use syscalls::{aarch64, arm, mips, mips64, powerpc64, riscv64, s390x, x86};
    name.parse::<x86::Sysno>().is_ok()
        || name.parse::<arm::Sysno>().is_ok()
        || name.parse::<aarch64::Sysno>().is_ok()
        || name.parse::<mips::Sysno>().is_ok()
        || name.parse::<mips64::Sysno>().is_ok()
        || name.parse::<powerpc64::Sysno>().is_ok()
        || name.parse::<riscv64::Sysno>().is_ok()
        || name.parse::<s390x::Sysno>().is_ok()
}
