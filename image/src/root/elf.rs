//! Reads the dependencies of a program or library: interpreter, libraries and their search
//! directories. Reads only the dynamic section. A static program has none, and needs nothing.

use object::LittleEndian;
use object::elf::{self, FileHeader64};
use object::read::elf::{Dyn, FileHeader, ProgramHeader};

/// The dependencies of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ElfDependencies {
    /// The dynamic loader.
    pub interpreter: Option<String>,
    /// Names of libraries, in the object's order.
    pub libraries: Vec<String>,
    /// Search directories for these libraries and for their dependencies.
    pub rpath: Vec<String>,
    /// Search directories for these libraries only.
    pub runpath: Vec<String>,
}

/// Reads an object; `None` if the file is not an ELF object.
pub fn needs(bytes: &[u8]) -> Result<Option<ElfDependencies>, String> {
    if !bytes.starts_with(&elf::ELFMAG) {
        return Ok(None);
    }
    read(bytes).map(Some)
}

fn read(bytes: &[u8]) -> Result<ElfDependencies, String> {
    const OTHER: &str = "it is for another kind of machine; nodes are x86-64";
    let damaged = |error: object::Error| format!("it is damaged: {error}");
    let header = FileHeader64::<LittleEndian>::parse(bytes).map_err(|_| OTHER.to_owned())?;
    let endian = header.endian().map_err(|_| OTHER.to_owned())?;
    if header.e_machine(endian) != elf::EM_X86_64 {
        return Err(OTHER.into());
    }
    let mut needs = ElfDependencies::default();
    let segments = header.program_headers(endian, bytes).map_err(damaged)?;
    let mut entries = &[][..];
    for segment in segments {
        if let Some(path) = segment.interpreter(endian, bytes).map_err(damaged)? {
            needs.interpreter = Some(c_string(path)?);
        }
        if let Some(found) = segment.dynamic(endian, bytes).map_err(damaged)? {
            entries = found;
        }
    }
    let value = |tag| {
        let entry = entries.iter().find(|entry| entry.tag(endian) == tag);
        entry.map(|entry| entry.val(endian))
    };
    let Some(table) = value(elf::DT_STRTAB) else {
        return Ok(needs);
    };
    let size = value(elf::DT_STRSZ).unwrap_or(0);
    let strings = segments.iter().find_map(|segment| {
        let loaded = segment.p_type(endian) == elf::PT_LOAD;
        let range = loaded.then(|| segment.data_range(endian, bytes, table, size));
        range?.ok().flatten()
    });
    let strings = strings.ok_or("it is damaged: its names are not in it")?;
    let entries = entries.iter().map(|entry| (entry.tag(endian), entry));
    for (tag, entry) in entries.take_while(|(tag, _)| *tag != elf::DT_NULL) {
        if ![elf::DT_NEEDED, elf::DT_RPATH, elf::DT_RUNPATH].contains(&tag) {
            continue;
        }
        let start = usize::try_from(entry.val(endian)).unwrap_or(usize::MAX);
        let rest = strings.get(start..);
        let name = c_string(rest.ok_or("it is damaged: a name lies outside")?)?;
        let parts = name.split(':').filter(|part| !part.is_empty());
        let directories = parts.map(str::to_owned);
        match tag {
            elf::DT_RPATH => needs.rpath.extend(directories),
            elf::DT_RUNPATH => needs.runpath.extend(directories),
            _ => needs.libraries.push(name),
        }
    }
    Ok(needs)
}

/// The text before the first zero byte.
fn c_string(bytes: &[u8]) -> Result<String, String> {
    let text = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
    let text = String::from_utf8(text.to_vec());
    text.map_err(|_| "it is damaged: a name is not valid UTF-8".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dynamic_program_needs_loader_and_libc() {
        let own = std::fs::read("/proc/self/exe").expect("this program");
        let needs = needs(&own).expect("sound").expect("an object");
        assert!(needs.interpreter.expect("a loader").starts_with("/lib64/ld-linux"));
        assert!(needs.libraries.iter().any(|name| name == "libc.so.6"), "{:?}", needs.libraries);
    }

    #[test]
    fn file_that_is_not_elf_has_no_dependencies() {
        assert_eq!(needs(b"#!/bin/sh\n"), Ok(None));
        assert_eq!(needs(b""), Ok(None));
    }

    #[test]
    fn damaged_file_and_other_architecture_are_refused() {
        assert!(needs(b"\x7fELF").expect_err("cut").contains("another kind"));
        let mut own = std::fs::read("/proc/self/exe").expect("this program");
        // `e_machine`: 183 is AArch64, and 62 is x86-64.
        own[18] = 183;
        assert!(needs(&own).expect_err("arm").contains("another kind"));
        own[18] = 62;
        own.truncate(200);
        assert!(needs(&own).expect_err("cut").contains("damaged"));
    }
}
