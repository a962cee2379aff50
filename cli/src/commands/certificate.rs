//! `kodo certificate`: shows the certificates that the cluster orders, and has one replaced.

use std::fmt::Write as _;
use std::time::Duration;

use clap::{Args, Subcommand};
use kodo_api::{AcmeCertificate, OperatorCommand, Status};
use kodo_settings::time::RoundedDuration;

use crate::cluster::client::Client;
use crate::error::Error;
use crate::output::table::table;
use crate::output::terminal::print;
use crate::output::text::{format_minute, printable};

/// Longer than the time that an authority has for one order.
const TIMEOUT: Duration = Duration::from_secs(8 * 60);

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) action: Option<Action>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Order a new certificate with a new key now, and wait for it.
    ///
    /// Also ends the wait after a failed order. Let's Encrypt issues five certificates a week for
    /// the same names.
    Renew {
        /// The name of the proxy.
        proxy: String,
    },
}

pub(crate) fn run(args: Arguments, client: &Client) -> Result<(), Error> {
    let status = client.status()?;
    let Some(Action::Renew { proxy }) = args.action else { return print(&show(&status)) };
    let before = status.acme.iter().find(|certificate| certificate.proxy == proxy);
    let (Some(before), Ok(name)) = (before, proxy.as_str().try_into()) else {
        let known: Vec<_> =
            status.acme.iter().map(|certificate| certificate.proxy.as_str()).collect();
        let hint = if known.is_empty() {
            "none has".to_owned()
        } else {
            format!("these have: {}", known.join(", "))
        };
        return Err(Error::refused(format!(
            "no proxy {proxy:?} has `acme` on {}; {hint}",
            status.node
        )));
    };
    client.order(&OperatorCommand::Renew { proxy: name })?;
    print("The active node orders the certificate, also if you end this command.\n")?;
    let is_new = |now: &AcmeCertificate| now.serial.is_some() && now.serial != before.serial;
    print(&show(&wait(client, &[before], is_new)?))
}

/// Waits until each certificate in `all` is replaced by one that satisfies `is_new`, and returns
/// the status at that time. Fails as soon as another ACME order fails.
pub(crate) fn wait(
    client: &Client,
    all: &[&AcmeCertificate],
    is_new: impl Fn(&AcmeCertificate) -> bool,
) -> Result<Status, Error> {
    let ended = client.poll_status(TIMEOUT, |status| {
        let status = status.ok_or("no node answers")?;
        for before @ AcmeCertificate { proxy, .. } in all {
            let now = status
                .acme
                .iter()
                .find(|now| now.proxy == *proxy)
                .ok_or("the node does not report the certificate")?;
            if let Some(why) =
                now.problem.as_ref().filter(|_| now.failed_orders > before.failed_orders)
            {
                let next = next_order(now, &status);
                let former = now.expires.map(|at| {
                    format!(
                        "\n  the former certificate stays in use, and expires {}",
                        format_relative_time(at, self::now(&status))
                    )
                });
                let former = former.unwrap_or_default();
                return Ok(Err(format!(
                    "certificate of {proxy}: {}\n  the nodes order again {next}{former}",
                    printable(why)
                )));
            }
            if !is_new(now) || now.pending.is_some() {
                return Err(format!("waiting for the certificate of {proxy}"));
            }
        }
        Ok(Ok(status))
    })?;
    let timed_out = |what| {
        Error::unknown(format!("gave up: {what}"))
            .hint("kodo certificate; a certificate is ordered only while its group runs")
    };
    ended.map_err(timed_out)?.map_err(Error::refused)
}

/// The time on the node's clock, in seconds since 1970. 0 if the node reports no clock.
fn now(status: &Status) -> i64 {
    status.clock.as_ref().map_or(0, |clock| (clock.time_ms / 1000).cast_signed())
}

/// Formats the time `at` with its distance from `now`. Both are in seconds since 1970.
fn format_relative_time(at: i64, now: i64) -> String {
    let distance = RoundedDuration(Duration::from_secs(at.abs_diff(now)));
    let date = format_minute(at.try_into().unwrap_or(0));
    if at < now {
        format!("{distance} AGO, at {date}")
    } else {
        format!("in {distance}, at {date}")
    }
}

/// Formats the time of the next ACME order for a certificate.
fn next_order(certificate: &AcmeCertificate, status: &Status) -> String {
    match certificate.next_order {
        Some(at) if at > now(status) => format_relative_time(at, now(status)),
        Some(_) => "now".to_owned(),
        None => "unknown".to_owned(),
    }
}

/// Formats a node's ACME certificates, and the expiry dates that it reports for its other ones.
fn show(status: &Status) -> String {
    let mut out = format!("CERTIFICATES on {}\n", status.node);
    for certificate in &status.acme {
        let rows = [
            ("names", Some(certificate.names.join(", "))),
            ("issuer", certificate.issuer.clone()),
            ("serial", certificate.serial.clone()),
            (
                "expires",
                Some(certificate.expires.map_or("NONE ISSUED YET".to_owned(), |at| {
                    format_relative_time(at, now(status))
                })),
            ),
            ("next order", Some(next_order(certificate, status))),
            ("PROBLEM", certificate.problem.clone()),
            ("pending", certificate.pending.clone()),
        ];
        let rows = rows
            .into_iter()
            .filter_map(|(key, value)| Some(vec![key.to_owned(), printable(&value?)]));
        let _ = writeln!(out, "  {}, by ACME", certificate.proxy);
        out.extend(table(rows).lines().map(|line| format!("  {line}\n")));
    }
    if status.acme.is_empty() {
        out += "  no proxy has `acme`\n";
    }
    let due = status
        .active
        .iter()
        .flat_map(|active| &active.applied)
        .flat_map(|applied| &applied.certificates);
    let other_certificates = due
        .map(|(service, days)| (service.as_str(), *days))
        .chain(status.certificate_days.map(|days| (kodo_api::API_CERTIFICATE, days)));
    out.extend(
        other_certificates.map(|(name, days)| {
            format!("  the certificate of {name} {}\n", kodo_api::expiry(days))
        }),
    );
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_their_distance_and_their_date() {
        assert_eq!(
            format_relative_time(1_800_000_000, 1_799_999_000),
            "in 16 min, at 2027-01-15 08:00 UTC"
        );
        assert_eq!(
            format_relative_time(1_800_000_000, 1_800_300_000),
            "3 days AGO, at 2027-01-15 08:00 UTC"
        );
    }
}
