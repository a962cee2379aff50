//! Keys that a machine stores in its own firmware, so that the image it boots from contains none.

use std::os::fd::OwnedFd;
use std::path::Path;

use kodo_config::{FileKind, secrets};
use kodo_sys::efi;
use kodo_sys::mount::{MountRestrictions, mount};

use crate::helpers::ModuleIndex;
use crate::{Outcome, reader};

/// The firmware variable of a secret, for the secrets that are stored there.
fn variable_name(secret: FileKind) -> Option<&'static str> {
    match secret {
        FileKind::Key => Some("KodoClusterKey"),
        FileKind::Witness => Some("KodoWitnessKey"),
        FileKind::Tokens | FileKind::Password | FileKind::Recipe | FileKind::Sealed => None,
    }
}

/// Makes the firmware's variables accessible, which needs a kernel module.
fn mount_efivars() -> Result<(), String> {
    if !Path::new("/sys/firmware/efi").exists() {
        return Err("this machine did not boot by UEFI, so it cannot store keys".to_owned());
    }
    let mut index = ModuleIndex::of_this_kernel();
    let there = index.load_with_dependencies("efivarfs");
    there.map_err(|error| format!("module efivarfs: {error}"))?;
    // Fails if it is mounted already, which is fine.
    let _ = mount("efivarfs", Path::new(efi::DIRECTORY), "", MountRestrictions::Strict);
    Ok(())
}

/// Reads an enrolled key file from the firmware.
pub(crate) fn read(secret: FileKind) -> Result<String, String> {
    let name = variable_name(secret).ok_or("this secret cannot be enrolled")?;
    mount_efivars()?;
    let kept = efi::read(name).map_err(|error| {
        format!(
            "it is not enrolled on this machine ({error}): boot it once from kodo.img, then run `kodo enrol`"
        )
    })?;
    String::from_utf8(kept).map_err(|error| format!("{name} of the firmware: {error}"))
}

/// Stores the keys of the running cluster file in the firmware.
pub(crate) fn store_keys(running: Option<OwnedFd>) -> Outcome {
    let running = reader::bundle(running.ok_or("the running cluster file was not attached")?)?;
    mount_efivars()?;
    let secrets = [FileKind::Key, FileKind::Witness].into_iter();
    for (secret, text) in secrets.zip(running.key_files()) {
        if let (Some(name), Some(text)) = (variable_name(secret), text) {
            efi::write(name, without_comments(text)?.as_bytes())
                .map_err(|error| format!("{name}: {error}"))?;
        }
    }
    Ok(())
}

/// A key file without its comments, because firmware has little room.
fn without_comments(text: &str) -> Result<String, String> {
    Ok(secrets::key_file(&secrets::parse_keys(text)?, secrets::witness_id(text).as_ref()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_of_a_key_file_are_not_stored() {
        let key = "5d0c1f2e3a4b69788796a5b4c3d2e1f00f1e2d3c4b5a69788f3a61d2c4b5907e\n";
        assert_eq!(without_comments(&format!("# May\n\n  {key}")).unwrap(), key);
    }
}
