//! `kodo keygen`: cluster keys, tokens and certificates.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use kodo_config::cluster::TlsMode;
use kodo_config::{secrets, text};
use kodo_sys::machine::random;

use crate::error::Error;
use crate::local::api_certificates::Certificates;
use crate::local::file::{SECRET_MODE, create};
use crate::local::secret_files::{self, TOKEN_BYTES};
use crate::output::terminal::say;

/// Arguments of `kodo keygen`.
#[derive(Debug, Args)]
pub(crate) struct Keygen {
    /// Create a token for this person or program instead of a key.
    #[arg(long, value_name = "NAME")]
    token: Option<String>,
    /// The token can read everything, and change nothing: for monitoring.
    #[arg(long, requires = "token")]
    viewer: bool,
    /// Create or renew the API's certificates for the cluster file FILE.
    #[arg(long, conflicts_with = "token")]
    tls: bool,
    /// A new file for a key, a tokens file for a token, the cluster file for certificates.
    #[arg(required_unless_present_any = ["token", "tls"])]
    file: Option<PathBuf>,
}

pub(crate) fn run(args: &Keygen, cluster_file: &Path) -> Result<(), Error> {
    match (&args.token, args.file.as_deref()) {
        (Some(name), file) => keygen_token(name, args.viewer, file),
        (None, file) if args.tls => create_certificates(file.unwrap_or(cluster_file)),
        (None, Some(file)) => keygen(file)
            .map(|()| say(&secret_files::add_to_gitignore(file, &[secret_files::name(file)]))),
        (None, None) => Err(Error::usage("keygen needs a file, or --token NAME")),
    }
}

fn create_certificates(file: &Path) -> Result<(), Error> {
    let (cluster, _) = kodo_config::report::load(file, kodo_config::report::RenderStyle::Plain)?;
    let no_api = || format!("{} has no [admin], so the nodes have no API", file.display());
    let certificates = Certificates::of(&cluster, file).ok_or_else(no_api)?;
    let written = certificates.create()?;
    if written.is_empty() {
        say("Every node has a valid certificate: nothing was written.\n");
    }
    say(&written);
    let directory = cluster.admin.iter().map(|admin| &admin.tls.directory);
    say(&secret_files::add_to_gitignore(
        file,
        &directory.chain(cluster.secret_paths()).cloned().collect::<Vec<_>>(),
    ));
    say(&match certificates.mode() {
        TlsMode::Off => "Set in `[admin]`: tls = \"required\". For a running cluster, apply \
                         tls = \"both\" first.\n"
            .to_owned(),
        _ => "Nodes get new certificates with `kodo apply`, or in a new image.\n".to_owned(),
    });
    say(&format!(
        "Clients outside this directory need the certificate authority {}.\n",
        certificates.authority().display()
    ));
    Ok(())
}

/// `kodo keygen FILE`: writes a new cluster key to a file that does not exist yet.
fn keygen(path: &Path) -> Result<(), Error> {
    let written = random::<32>().and_then(|key| create(path, &format!("{}\n", secrets::hex(&key))));
    let path = path.display();
    written.map_err(|error| {
        Error::refused(match error.kind() {
            io::ErrorKind::AlreadyExists => format!(
                "{path} exists and was not overwritten: it may be the key of a running \
                 cluster.\nName another file, or move {path} away first."
            ),
            _ => format!("no key was written to {path}: {error}"),
        })
    })?;
    say(&format!(
        "Wrote a new key to {path}. Set in `[cluster]`, or for a witness's key in `[witness]`:\n\n    key_file = \"{path}\"\n\nThe path is relative to the cluster file. All nodes need images with the same key; use `kodo apply` to change the key of running nodes.\n"
    ));
    Ok(())
}

/// `kodo keygen --token NAME [FILE]`: creates an operator's token and shows it once. Appends its
/// hash to the tokens file, or prints it as a table for the cluster file.
fn keygen_token(name: &str, viewer: bool, file: Option<&Path>) -> Result<(), Error> {
    let made = make_token(name, viewer, file);
    say(&made.map_err(|why| Error::refused(format!("no token was created: {why}")))?);
    Ok(())
}

fn make_token(name: &str, viewer: bool, file: Option<&Path>) -> Result<String, String> {
    let token = random::<TOKEN_BYTES>().map_err(|error| error.to_string())?;
    let token = secrets::hex(&token);
    let (role_suffix, role_line) =
        if viewer { (" viewer", "    role = \"viewer\"\n") } else { ("", "") };
    let line = format!("{}{role_suffix}\n", secrets::token_line(name, &token).trim_end());
    // The same parser as on a node checks the name.
    secrets::parse_tokens(&line)?;
    let shown = if let Some(file) = file {
        add_line(file, &line)?;
        let file = file.display();
        format!(
            "Added {name} to {file}. The token is shown only once:\n\n    {token}\n\nSet in `[admin]` of the cluster file: tokens_file = \"{file}\"\nIt replaces the `[[admin.token]]` tables.\n"
        )
    } else {
        let hash = secrets::hex(&secrets::sha256(&token));
        format!(
            "The token of {name} is shown only once:\n\n    {token}\n\nAdd to the cluster file, below `[admin]`:\n\n    [[admin.token]]\n    name = \"{name}\"\n    sha256 = \"{hash}\"\n{role_line}"
        )
    };
    let advice = "Save the token as operator.token beside the cluster file, or use --token-file or KODO_TOKEN.\n\
        Nodes accept the token after `kodo apply`, or with an image built from that file.";
    Ok(format!("{shown}\n{advice}\n"))
}

/// Appends a line to a tokens file, if the result is still a valid one.
fn add_line(file: &Path, line: &str) -> Result<(), String> {
    let with_path = |error: io::Error| format!("{}: {error}", file.display());
    let bytes = match std::fs::read(file) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(with_path(error)),
    };
    let mut text =
        text::decode(bytes.clone()).map_err(|why| format!("{}: {why}", file.display()))?;
    let gap = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
    text.push_str(gap);
    text.push_str(line);
    secrets::parse_tokens(&text).map_err(|why| format!("{}: {why}", file.display()))?;
    let mut open = OpenOptions::new()
        .append(true)
        .create(true)
        .mode(SECRET_MODE)
        .open(file)
        .map_err(with_path)?;
    open.write_all(&text::encode_like(&bytes, &format!("{gap}{line}"))).map_err(with_path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::PathBuf;

    fn scratch(name: &str) -> PathBuf {
        let directory =
            std::env::temp_dir().join(format!("kodo-offline-{}-{name}", std::process::id()));
        fs::create_dir_all(&directory).unwrap();
        directory
    }

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn a_key_is_fresh_private_and_never_overwritten() {
        let directory = scratch("key");
        let one = directory.join("one.key");
        let two = directory.join("two.key");
        assert!(keygen(&one).is_ok() && keygen(&two).is_ok());
        assert_eq!(mode(&one), SECRET_MODE);
        let first = fs::read_to_string(&one).unwrap();
        let second = fs::read_to_string(&two).unwrap();
        assert_ne!(first, second);
        assert_eq!(secrets::parse_keys(&first).unwrap().len(), 1);
        assert!(keygen(&one).is_err());
        assert_eq!(fs::read_to_string(&one).unwrap(), first);
        fs::remove_dir_all(directory).unwrap();
    }

    #[test]
    fn a_token_is_shown_once_and_kept_as_a_hash() {
        let directory = scratch("token");
        let file = directory.join("operators.tokens");
        let shown = make_token("ada", false, Some(&file)).unwrap();
        fs::write(&file, fs::read_to_string(&file).unwrap().trim_end()).unwrap();
        make_token("bob", false, Some(&file)).unwrap();
        let kept = fs::read_to_string(&file).unwrap();
        let tokens = secrets::parse_tokens(&kept).unwrap();
        let token = shown.lines().find(|line| line.starts_with("    ")).unwrap().trim();
        assert_eq!(tokens[0].sha256, secrets::sha256(token));
        assert_eq!((tokens.len(), tokens[1].name.as_str()), (2, "bob"));
        assert!(!kept.contains(token));
        assert!(make_token("ada", false, Some(&file)).unwrap_err().contains("already"));
        assert_eq!(fs::read_to_string(&file).unwrap(), kept);
        fs::remove_dir_all(directory).unwrap();
    }

    #[test]
    fn a_token_can_go_into_the_cluster_file() {
        let shown = make_token("ada", false, None).unwrap();
        assert!(shown.contains("[[admin.token]]\n    name = \"ada\"\n    sha256 = \""));
        assert!(make_token("a b", false, None).is_err());
    }
}
