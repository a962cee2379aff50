//! Progress reports of a long build. The caller displays them.

/// The size of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepSize {
    /// Bytes.
    Bytes(u64),
    /// Files, approximately.
    Files(u64),
}

/// Receives the steps of a build in order. At most one step is open at a time.
pub trait Progress {
    /// A step begins.
    fn begin(&mut self, step: &str, total: Option<StepSize>);
    /// Like `begin`, for one of the many steps that download or unpack packages.
    fn begin_packages(&mut self, step: &str, bytes: u64) {
        self.begin(step, Some(StepSize::Bytes(bytes)));
    }
    /// This much of the open step's total is done.
    fn advance(&mut self, done: u64);
    /// The open step works on this item.
    fn item(&mut self, name: &str);
    /// The open step ended; `outcome` is a short phrase such as `12.1 MB`.
    fn end(&mut self, outcome: &str);
    /// Something that the reader should know, but that does not stop the build.
    fn note(&mut self, text: &str);
}

/// Discards everything, for tests.
pub struct NoProgress;

impl Progress for NoProgress {
    fn begin(&mut self, _: &str, _: Option<StepSize>) {}
    fn advance(&mut self, _: u64) {}
    fn item(&mut self, _: &str) {}
    fn end(&mut self, _: &str) {}
    fn note(&mut self, _: &str) {}
}
