//! The executors. The background has its own threads, with a lower priority, so that busy connections delay neither
//! the actors nor quiet connections.

use std::{future::poll_fn, io, pin::Pin, sync::LazyLock, task::Poll};

use millpond_env::{Placement, Spawner};
use tokio::runtime::{Builder, Handle, Runtime};

use super::os;

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Without its threads, everything runs in the foreground.
static BACKGROUND: LazyLock<Option<Runtime>> =
    LazyLock::new(|| builder().thread_name("background").on_thread_start(os::lower_thread_priority).build().ok());

/// The executor of the foreground.
///
/// # Errors
/// When the operating system cannot create threads.
pub fn runtime() -> io::Result<Runtime> {
    builder().build()
}

/// At most four threads, because the work of a node is done in few, large steps.
fn builder() -> Builder {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(os::cores().min(4)).enable_all();
    if cfg!(feature = "sql") {
        builder.thread_stack_size(millpond_core::limits::SQL_STACK_BYTES);
    }
    builder
}

#[derive(Clone, Debug)]
pub struct Executors {
    pub foreground: Handle,
}

impl Spawner for Executors {
    fn spawn(&self, task: Task) {
        self.foreground.spawn(task);
    }

    fn spawn_placed(&self, mut task: Task, placement: Placement) {
        let (is_background, executors) = (placement.is_background(), self.clone());
        let background = if is_background { BACKGROUND.as_ref().map(Runtime::handle) } else { None };
        background.unwrap_or(&self.foreground).spawn(async move {
            let moves = poll_fn(|cx| match task.as_mut().poll(cx) {
                Poll::Ready(()) => Poll::Ready(false),
                Poll::Pending if placement.is_background() != is_background => Poll::Ready(true),
                Poll::Pending => Poll::Pending,
            });
            if moves.await {
                executors.spawn_placed(task, placement);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use millpond_env::yield_now;

    use super::*;

    #[tokio::test]
    #[expect(clippy::disallowed_methods, reason = "these are the tasks behind Env")]
    async fn a_task_moves_to_the_background_and_back() {
        let (placement, (done, places)) = (Placement::default(), tokio::sync::oneshot::channel());
        let (own, is_background) = (placement.clone(), || std::thread::current().name() == Some("background"));
        let task = async move {
            let first = is_background();
            own.move_to_background().await;
            let second = is_background();
            own.set_background(false);
            yield_now().await;
            done.send([first, second, is_background()]).unwrap();
        };
        Executors { foreground: Handle::current() }.spawn_placed(Box::pin(task), placement);
        assert_eq!(places.await.unwrap(), [false, true, false]);
    }
}
