//! Parts that an engine's state hash leaves out.

use core::hash::{Hash, Hasher};
use core::ops::{Deref, DerefMut};

/// A part that decides nothing by itself: it follows from the rest of the engine, or only log lines
/// depend on it. The model checker visits each hash once, so engines that will act alike must have
/// the same hash.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Unhashed<T>(pub(crate) T);

impl<T> Hash for Unhashed<T> {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl<T> Deref for Unhashed<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for Unhashed<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}
