//! Secure Boot: signs programs for firmware and loaders with the operator's own key.

use crate::cache::{Cache, make_directory, read, write};
use crate::error::{Error, Result};
use std::path::{Path, PathBuf};
use std::process::Command;

/// A key with its certificate, in a directory.
#[derive(Clone, Debug)]
pub struct Keys {
    key: PathBuf,
    certificate: PathBuf,
    /// The certificate in the form that firmware reads (DER).
    pub(super) enrolled: Vec<u8>,
}

impl Keys {
    /// The keys `secure-boot.key` and `secure-boot.crt` in this directory, created if missing. Also
    /// writes `secure-boot.cer`, for the firmware's menu.
    pub fn of(directory: &Path) -> Result<Self> {
        let file = |kind: &str| directory.join(format!("secure-boot.{kind}"));
        let key = file("key");
        let certificate = file("crt");
        let plain = file("cer");
        if !key.exists() && !certificate.exists() {
            make_directory(directory)?;
            let arguments = "req -x509 -newkey rsa:2048 -noenc -sha256 -days 7300 -subj /CN=kodo";
            let files = [("-keyout", &key), ("-out", &certificate)];
            run("openssl", arguments, &files)?;
        }
        let files = [("-in", &certificate), ("-out", &plain)];
        run("openssl", "x509 -outform DER", &files)?;
        Ok(Self { enrolled: read(&plain)?, key, certificate })
    }

    /// The program with a signature appended.
    pub(super) fn sign(&self, program: &[u8], cache: &Cache) -> Result<Vec<u8>> {
        let scratch = cache.scratch()?;
        let [plain, signed] = ["plain", "signed"].map(|name| scratch.path().join(name));
        write(&plain, program)?;
        let keys = [("--key", &self.key), ("--cert", &self.certificate)];
        // No option follows the two dashes.
        let files = [keys[0], keys[1], ("--output", &signed), ("--", &plain)];
        run("sbsign", "", &files)?;
        read(&signed)
    }
}

/// Runs a program with these words, and with files as values of options.
fn run(program: &str, arguments: &str, files: &[(&str, &PathBuf)]) -> Result<()> {
    let failed = |why: String| Error::new(format!("{program} failed")).because(why);
    let mut command = Command::new(program);
    command.args(arguments.split_whitespace());
    for (option, file) in files {
        command.arg(option).arg(file);
    }
    let output = command.output().map_err(|error| {
        failed(error.to_string()).next("as root: apt-get install openssl sbsigntool")
    })?;
    if output.status.success() {
        Ok(())
    } else {
        Err(failed(String::from_utf8_lossy(&output.stderr).into_owned()))
    }
}
