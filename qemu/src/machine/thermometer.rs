//! A thermometer for a machine: an additional ACPI table with a thermal zone.
//!
//! Owns the table, and the place of the temperature: the byte behind I/O port 0xB3. That is the
//! status half of the chipset's power management port (ICH9 datasheet, "APM_STS"), a scratch
//! register that no system uses and that QEMU's monitor can write. The value 0 reads as 0 C, which
//! no running machine has. The zone is hot at 95 C. At 100 C it is critical, and the kernel
//! switches the machine off.

use std::path::Path;

use crate::error::{Context, Result};

/// The I/O port whose byte is the temperature.
pub(crate) const PORT: u16 = 0xb3;
/// The output of `iasl` for this source:
///
/// ```text
/// DefinitionBlock ("", "SSDT", 2, "KODO", "HEAT", 1) {
///     Scope (\_TZ) {
///         OperationRegion (APMS, SystemIO, 0xB3, 1)
///         Field (APMS, ByteAcc, NoLock, Preserve) { HEAT, 8 }
///         ThermalZone (LAB0) {
///             Method (_TMP) { Return (HEAT * 10 + 2732) }
///             Name (_HOT, 3682)
///             Name (_CRT, 3732)
///         }
///     }
/// }
/// ```
const TABLE: &[u8] = b"SSDT\x6f\0\0\0\x02\x59KODO\0\0HEAT\0\0\0\0\x01\0\0\0INTL\x25\x09\x20\x20\
    \x10\x4a\x04\x5c_TZ_\
    \x5b\x80APMS\x01\x0a\xb3\x01\
    \x5b\x81\x0bAPMS\x01HEAT\x08\
    \x5b\x85\x2aLAB0\
    \x14\x14_TMP\x00\xa4\x72\x77HEAT\x0a\x0a\x00\x0b\xac\x0a\x00\
    \x08_HOT\x0b\x62\x0e\
    \x08_CRT\x0b\x94\x0e";

/// Writes the table to `directory`. Returns the arguments that add it to a QEMU.
pub(crate) fn install(directory: &Path) -> Result<[String; 2]> {
    let path = directory.join("thermometer.aml");
    std::fs::write(&path, TABLE).context(format!("cannot write {}", path.display()))?;
    let file = super::argv::escape(&path);
    Ok(["-acpitable".to_owned(), format!("file={file}")])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acpi_table_has_its_length_port_and_trip_points() {
        assert_eq!(TABLE.len(), usize::from(TABLE[4]));
        let holds = |bytes: &[u8]| TABLE.windows(bytes.len()).any(|part| part == bytes);
        assert!(holds(&[0x0a, PORT.to_le_bytes()[0]]));
        // In tenths of a kelvin.
        let kelvin = |celsius: u16| (celsius * 10 + 2732).to_le_bytes();
        assert!(holds(&[b"_HOT\x0b", &kelvin(95)[..]].concat()));
        assert!(holds(&[b"_CRT\x0b", &kelvin(100)[..]].concat()));
    }
}
