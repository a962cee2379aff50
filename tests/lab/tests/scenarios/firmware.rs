//! The firmware of QEMU machines.

use std::path::Path;
use std::process::Command;

/// The directory of Debian's UEFI firmware.
const OVMF: &str = "/usr/share/OVMF";
/// The owner of the variables that UEFI defines.
const GLOBAL_VARIABLE_GUID: u128 = 0x8c2b_0398_e000_0daa_11d2_93ca_8be4_df61;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Firmware {
    Bios,
    Uefi,
    /// UEFI that starts iPXE. Since Debian 13, the ROM of QEMU's NIC has iPXE only for BIOS.
    UefiWithIpxe,
    /// UEFI whose boot entry passes options to the disk's loader.
    UefiWithOptions,
    /// UEFI with the variables that an earlier machine left in this directory.
    UefiAgain,
    /// UEFI that starts only programs signed with the image's own key.
    SecureBoot,
}

impl Firmware {
    /// Adds the firmware to a machine, with a new file of variables.
    pub(crate) fn add_to(self, qemu: &mut Command, directory: &Path) {
        qemu.args(["-machine", "q35,smm=on"]);
        let file = directory.join("variables");
        let variables = match self {
            Firmware::Bios => return,
            Firmware::Uefi => flash_with(&[]),
            Firmware::UefiWithIpxe => {
                qemu.args(["-kernel", "/usr/lib/ipxe/ipxe.efi"]);
                flash_with(&[])
            }
            Firmware::UefiWithOptions => boot_entry_variables(),
            Firmware::UefiAgain => std::fs::read(&file).expect("variables"),
            Firmware::SecureBoot => secure_boot_variables(&kodo_tests_lab::certificate()),
        };
        std::fs::write(&file, variables).expect("a file");
        let flash = "if=pflash,format=raw,file";
        let code = format!("{flash}={OVMF}/OVMF_CODE_4M.secboot.fd,readonly=on");
        qemu.args(["-global", "driver=cfi.pflash01,property=secure,value=on"])
            .args(["-drive", &code])
            .args(["-drive", &format!("{flash}={}", file.display())]);
    }
}

/// Firmware variables that trust only this certificate, as the firmware's setup menu would write
/// them.
fn secure_boot_variables(certificate: &[u8]) -> Vec<u8> {
    const SECURITY: u128 = 0x6f65_670e_d0da_bca3_4596_3d3a_d719_b2cb;
    const SWITCH: u128 = 0x443a_c909_1000_c499_4556_af08_f0a3_0bc7;
    const X509: u128 = 0x72f0_2b5c_15ab_b587_4aa7_94e4_a5c0_59a1;
    // An EFI_SIGNATURE_LIST: type, three sizes, an owner, and the certificate.
    let mut list = X509.to_le_bytes().to_vec();
    let owned = u32::try_from(16 + certificate.len()).expect("a small certificate");
    for number in [28 + owned, 0, owned] {
        list.extend(number.to_le_bytes());
    }
    list.extend([1; 16]);
    list.extend(certificate);
    // Attributes: 3 is non-volatile and for boot services; 0x27 adds run time and
    // authentication.
    flash_with(&[
        ("PK", GLOBAL_VARIABLE_GUID, 0x27, &list),
        ("KEK", GLOBAL_VARIABLE_GUID, 0x27, &list),
        ("db", SECURITY, 0x27, &list),
        ("SecureBootEnable", SWITCH, 3, &[1]),
    ])
}

/// Firmware variables with a boot entry as from `efibootmgr --unicode` (UEFI 2.10, section 3.1.3).
fn boot_entry_variables() -> Vec<u8> {
    let file = utf16("\\EFI\\BOOT\\BOOTX64.EFI");
    let length = u8::try_from(4 + file.len()).expect("short");
    // A device path: a file, and the end marker.
    let path = [&[4, 4, length, 0][..], &file, &[0x7f, 0xff, 4, 0]].concat();
    let entry =
        [&[1, 0, 0, 0, length + 4, 0][..], &utf16("with options"), &path, &utf16("quiet splash")]
            .concat();
    flash_with(&[
        ("Boot0009", GLOBAL_VARIABLE_GUID, 7, &entry),
        ("BootNext", GLOBAL_VARIABLE_GUID, 7, &[9, 0]),
    ])
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().chain([0]).flat_map(u16::to_le_bytes).collect()
}

/// The flash memory with these variables: name, owner, attributes and value.
fn flash_with(variables: &[(&str, u128, u32, &[u8])]) -> Vec<u8> {
    /// Offset of the first variable, after the headers of the flash and of its variable store.
    const FIRST: usize = 0x64;
    let mut flash = std::fs::read(format!("{OVMF}/OVMF_VARS_4M.fd")).expect("OVMF");
    let mut at = FIRST;
    for (name, owner, attributes, data) in variables {
        let name = utf16(name);
        let length = |part: &[u8]| u32::try_from(part.len()).expect("short").to_le_bytes();
        // It begins with the start marker 0x55aa and the state "added".
        let variable = [
            &[0xaa, 0x55, 0x3f, 0][..],
            &attributes.to_le_bytes(),
            &[0; 28], // no counter, no date, no key of the old kind
            &length(&name),
            &length(data),
            &owner.to_le_bytes(),
            &name,
            data,
        ]
        .concat();
        flash[at..at + variable.len()].copy_from_slice(&variable);
        at = (at + variable.len()).next_multiple_of(4);
    }
    flash
}
