//! Load on the host, against which the machines must keep their times.

use std::sync::atomic::{AtomicBool, Ordering};

/// Runs `work` beside threads that occupy so many processors.
pub(crate) fn under_load<T>(processors: usize, work: impl FnOnce() -> T) -> T {
    /// Ends the threads after a panic of `work` too.
    struct StopOnDrop<'a>(&'a AtomicBool);
    impl Drop for StopOnDrop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let should_stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&should_stop);
        for _ in 0..processors {
            scope.spawn(|| {
                while !should_stop.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        work()
    })
}
