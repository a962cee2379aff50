//! What all nodes know of the certificates, and when the next order is allowed. No I/O.
//!
//! Copies merge in any order to the same result, so an old one, replayed or from a disk, changes
//! nothing. Times are seconds since 1970.
//!
//! ```text
//! "kodo acme 1\0" | nonce 12 | State (postcard), sealed
//! ```

use std::collections::BTreeMap;

use kodo_engine::Key;
use kodo_processes::proxy::STATE;
use kodo_sealed::cipher::{Cipher, derive};
use serde::{Deserialize, Serialize};

const FORMAT: &[u8] = b"kodo acme 1\0";
const NONCE: usize = 12;
/// The wait after an order. It grows fourfold with each failure: Let's Encrypt allows five an hour.
pub(crate) const FIRST_WAIT: i64 = 60;
const LONGEST_WAIT: i64 = 12 * 3600;
/// The longest `Retry-After` that is obeyed.
pub(crate) const WEEK: i64 = 7 * 24 * 3600;
/// Bytes of a chain with its key.
pub(crate) const PEM: usize = 8 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    /// The account's private key in PKCS #8; empty before the first order.
    pub(crate) account: Vec<u8>,
    /// By proxy. One that the file no longer has stays while there is room: the file may be an old one.
    pub(crate) records: BTreeMap<String, Record>,
}

/// Identifies the authority and the names of an order.
pub(crate) type Subject = [u8; 32];

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) attempt: Attempt,
    pub(crate) issued: Option<Issued>,
}

/// The latest attempt. Of two, the greater is newer.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Attempt {
    serial: u64,
    subject: Subject,
    /// Orders since the last success, one under way included.
    orders: u32,
    pub(crate) failures: u32,
    pub(crate) next_at: i64,
    pub(crate) error: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Issued {
    serial: u64,
    pub(crate) until: i64,
    pub(crate) from: i64,
    pub(crate) subject: Subject,
    pub(crate) pem: String,
}

impl Issued {
    /// With two fifths of its life left, which is before the status warns of it.
    fn is_due(&self, now: i64) -> bool {
        (self.until - now) * 5 < (self.until - self.from) * 2
    }
}

impl Record {
    pub(crate) fn needs_order(&self, now: i64, subject: Subject) -> bool {
        self.issued.as_ref().is_none_or(|it| it.subject != subject || it.is_due(now))
    }

    /// A wait of more than a week was set by a wrong clock. Corrected names need not wait.
    pub(crate) fn may_order(&self, now: i64, subject: Subject) -> bool {
        self.needs_order(now, subject)
            && (self.attempt.subject != subject
                || !(1..=WEEK).contains(&(self.attempt.next_at - now)))
    }

    fn next(&mut self, subject: Subject) -> &mut Attempt {
        if self.attempt.subject != subject {
            self.attempt = Attempt { serial: self.attempt.serial, subject, ..Attempt::default() };
        }
        self.attempt.serial += 1;
        &mut self.attempt
    }

    /// Counts an order before it is placed, so that a crash or a failover during it causes a wait too.
    pub(crate) fn begin(&mut self, now: i64, subject: Subject) {
        let attempt = self.next(subject);
        attempt.next_at = now + (FIRST_WAIT << (2 * attempt.orders.min(8))).min(LONGEST_WAIT);
        attempt.orders += 1;
    }

    /// Notes a failure, and allows no attempt before `earliest`.
    pub(crate) fn fail(&mut self, subject: Subject, why: &str, earliest: i64) {
        let attempt = self.next(subject);
        let kept = Some(attempt.next_at).filter(|at| *at <= earliest + WEEK);
        (attempt.next_at, attempt.failures) =
            (earliest.max(kept.unwrap_or(0)), attempt.failures + 1);
        attempt.error = Some(why.chars().filter(|it| matches!(it, ' '..='~')).take(300).collect());
    }

    pub(crate) fn succeed(
        &mut self,
        now: i64,
        subject: Subject,
        (from, until): (i64, i64),
        pem: String,
    ) {
        let serial = self.next(subject).serial;
        if self.issued.insert(Issued { serial, until, from, subject, pem }).is_due(now) {
            self.fail(
                subject,
                "the new certificate is due for renewal already: check the node's clock",
                now + WEEK / 4,
            );
        } else {
            self.attempt = Attempt { serial, subject, ..Attempt::default() };
        }
    }
}

impl State {
    pub(crate) fn record(&self, proxy: &str) -> Record {
        self.records.get(proxy).cloned().unwrap_or_default()
    }

    pub(crate) fn merge(&mut self, other: State) {
        self.account = other.account.max(std::mem::take(&mut self.account));
        for (proxy, theirs) in other.records {
            let ours = self.records.remove(&proxy).unwrap_or_default();
            self.records.insert(
                proxy,
                Record {
                    attempt: ours.attempt.max(theirs.attempt),
                    issued: ours.issued.max(theirs.issued),
                },
            );
        }
    }

    fn encoded(&self) -> Vec<u8> {
        postcard::to_allocvec(self).expect("it has no type that postcard refuses")
    }

    /// Drops records of other proxies than the wanted ones, until it fits its place.
    pub(crate) fn trim(&mut self, is_wanted: impl Fn(&str) -> bool) {
        while self.encoded().len() > STATE - 64
            && let Some(name) = self.records.keys().find(|it| !is_wanted(it)).cloned()
        {
            self.records.remove(&name);
        }
    }

    /// Equal states give equal bytes, so a boot does not write the disk.
    pub(crate) fn seal(&self, key: &Key) -> Vec<u8> {
        let plain = self.encoded();
        let unique = derive(key, &[b"nonce", &plain[..]].concat());
        let nonce: [u8; NONCE] = std::array::from_fn(|at| unique[at]);
        let mut bytes = [FORMAT, &nonce, &plain].concat();
        Cipher::new(&key.0, FORMAT).seal(nonce, &[], &mut bytes, FORMAT.len() + NONCE);
        bytes
    }

    pub(crate) fn open(keys: &[Key], sealed: &[u8]) -> Option<State> {
        let (nonce, rest) = sealed.strip_prefix(FORMAT)?.split_first_chunk()?;
        let mut bytes = rest.to_vec();
        let length = keys
            .iter()
            .find_map(|key| Cipher::new(&key.0, FORMAT).open(*nonce, &[], &mut bytes))?;
        postcard::from_bytes(&bytes[..length]).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHOP: Subject = [1; 32];
    const DAY: i64 = 24 * 3600;

    /// The times of the orders within so many days, if each ends in this way.
    fn orders(days: i64, end: impl Fn(&mut Record, i64)) -> Vec<i64> {
        let (mut record, mut times) = (Record::default(), Vec::new());
        for now in (0..days * DAY).step_by(60) {
            if record.may_order(now, SHOP) {
                record.begin(now, SHOP);
                end(&mut record, now);
                times.push(now);
            }
        }
        times
    }

    #[test]
    fn failed_and_interrupted_orders_wait_ever_longer() {
        let expected = [0, 1, 5, 21, 85, 341, 1061].map(|minutes| minutes * 60);
        assert_eq!(orders(1, |it, now| it.fail(SHOP, "refused", now)), expected);
        assert_eq!(orders(1, |_, _| {}), expected);
        assert_eq!(orders(3, |it, now| it.fail(SHOP, "rate limit", now + 2 * DAY)), [0, 2 * DAY]);
    }

    #[test]
    fn a_certificate_is_renewed_once_and_a_wrong_clock_causes_no_loop() {
        assert_eq!(
            orders(90, |it, now| it.succeed(now, SHOP, (now, now + 90 * DAY), String::new())),
            [0, 54 * DAY + 60]
        );
        assert_eq!(
            orders(7, |it, now| it.succeed(now, SHOP, (-400 * DAY, -310 * DAY), String::new()))
                .len(),
            4
        );
    }

    #[test]
    fn an_old_copy_changes_nothing_and_a_rotated_key_opens_it() {
        let (mut record, keys) = (Record::default(), [Key([1; 32]), Key([2; 32])]);
        let [mut old, new] = [90, 6].map(|days| {
            record.succeed(0, SHOP, (0, days * DAY), "secret".into());
            State { account: vec![7], records: [("shop".into(), record.clone())].into() }
        });
        let (sealed, mut merged) = (old.seal(&keys[1]), new.clone());
        assert!(
            State::open(&keys[..1], &sealed).is_none()
                && !sealed.windows(6).any(|it| it == b"secret")
        );
        merged.merge(State::open(&keys, &sealed).unwrap());
        old.merge(new.clone());
        assert_eq!([&merged, &old], [&new; 2]);
    }

    #[test]
    fn the_most_and_largest_certificates_fit_beside_those_of_old_files() {
        let mut record = Record::default();
        record.succeed(0, SHOP, (0, DAY), "x".repeat(PEM));
        record.fail(SHOP, &"y".repeat(9999), 0);
        let mut state = State {
            account: vec![0; 200],
            records: (0..120).map(|n| (format!("{n:032}"), record.clone())).collect(),
        };
        state.trim(|name| name.parse::<usize>().unwrap() < kodo_settings::acme::CERTIFICATES);
        assert!(
            state.seal(&Key([1; 32])).len() <= STATE
                && state.records.contains_key(&format!("{:032}", 0))
        );
    }
}
