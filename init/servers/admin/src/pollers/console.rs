//! Sends the status's problems to the console, through PID 1.

use std::sync::Arc;

use kodo_processes::admin::FromAdmin;
use tokio::time::sleep;

use crate::app::App;
use crate::limits;

/// Sends the list of problems regularly, because the console discards a stale list. Runs forever.
pub(crate) async fn inform(app: Arc<App>) {
    while app.config().boot != 0 {
        sleep(limits::CONSOLE).await;
        if let Ok(status) = app.status().await
            && let Ok(memory) = kodo_processes::channel::memory::encode(&status.problems)
        {
            // If PID 1 is gone, the main loop notices.
            let _ = app.node.send_with_descriptor(&FromAdmin::Problems, memory).await;
        }
    }
}
