//! The keys of `[cluster]` that only the image builder reads: `suite`, `console`, `modules`,
//! `kernel_parameters` and `microcode`. They are not part of the file's hash, so a rolling update
//! can change them.

use core::fmt;

use toml::Spanned;

use super::parameters::{self, KernelParameter};
use crate::cluster::{Console, Firmware, Image, Microcode, Suite};
use crate::diagnostic::DiagnosticSink;
use crate::features::node::Nodes;
use crate::shared::changes::comma_list;
use crate::shared::check::take_parsed;
use crate::shared::value::{Choice, Module, Parse, ParseError, Text};

/// The rates of a console that GRUB supports, too.
const BAUD_RATES: [u32; 5] = [9_600, 19_200, 38_400, 57_600, 115_200];
/// The number of serial ports that GRUB and the kernel know without a driver.
const SERIAL_PORTS: u8 = 4;

impl Choice for Firmware {
    const WHAT: &'static str = "a firmware selection";
    const WORDS: &'static [(&'static str, Self)] = &[("found", Self::Found), ("all", Self::All)];
}

impl Choice for Suite {
    const WHAT: &'static str = "a supported Debian suite";
    const WORDS: &'static [(&'static str, Self)] =
        &[("bookworm", Self::Bookworm), ("trixie", Self::Trixie)];
}

impl fmt::Display for Suite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}

impl Choice for Microcode {
    const WHAT: &'static str = "a choice of microcode";
    const WORDS: &'static [(&'static str, Self)] =
        &[("none", Self::None), ("intel", Self::Intel), ("amd", Self::Amd), ("all", Self::All)];
}

impl Parse for Console {
    const WHAT: &'static str = "a serial port in quotes, such as \"ttyS1\"";

    fn parse(text: &str) -> Result<Self, ParseError> {
        let parse = || {
            let (device, baud) = match text.split_once(',') {
                Some((device, baud)) => (device, baud.parse().ok()?),
                None => (text, Self::default().baud),
            };
            let port = device.strip_prefix("ttyS")?.parse().ok()?;
            (port < SERIAL_PORTS && BAUD_RATES.contains(&baud)).then_some(Self { port, baud })
        };
        parse().ok_or_else(|| ParseError {
            message: format!("{text:?} is not a serial console"),
            help: Some(
                "write \"ttyS0\" to \"ttyS3\", optionally with a rate from 9600 to 115200: \"ttyS1,57600\""
                    .into(),
            ),
            fix: None,
        })
    }
}

/// Parses the keys.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    suite: Option<Text<Suite>>,
    console: Option<Text<Console>>,
    modules: Option<Vec<Text<Module>>>,
    microcode: Option<Text<Microcode>>,
    parameters: Option<Vec<Text<KernelParameter>>>,
) -> Image {
    fn value<T>(sink: &mut DiagnosticSink<'_>, text: Option<Text<T>>) -> Option<T> {
        take_parsed(sink, text?).map(Spanned::into_inner)
    }
    let modules = modules.into_iter().flatten();
    Image {
        suite: value(sink, suite),
        console: value(sink, console).unwrap_or_default(),
        modules: modules.filter_map(|name| Some(value(sink, Some(name))?.0)).collect(),
        kernel_parameters: parameters::read(sink, parameters),
        watchdog_driver: None,
        microcode: value(sink, microcode).unwrap_or_default(),
    }
}

/// Refuses heartbeats on the console's port.
pub(crate) fn validate(sink: &mut DiagnosticSink<'_>, image: &Image, nodes: &Nodes) {
    let console = format!("ttyS{}", image.console.port);
    let other = format!("ttyS{}", u8::from(image.console.port == 0));
    let lines = nodes.list.iter().flat_map(|node| &node.serial);
    for line in lines.filter(|line| *line.device.get_ref() == console) {
        sink.error(&line.device, format!("{console} is the node's console"))
            .because("kernel messages would be mixed with the heartbeats")
            .help(format!("use another port, or write `console = \"{other}\"` in `[cluster]`"))
            .fix(format!("\"{other}\""));
    }
}

impl Image {
    /// The keys with their values, for the list of changes.
    pub(crate) fn keys(&self) -> [(&'static str, String); 5] {
        [
            ("suite", self.suite.unwrap_or_default().to_string()),
            ("console", self.console.to_string()),
            ("modules", comma_list(&self.modules)),
            ("kernel_parameters", comma_list(&self.kernel_parameters)),
            ("microcode", self.microcode.word().to_owned()),
        ]
    }
}
