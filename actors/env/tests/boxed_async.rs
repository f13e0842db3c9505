//! A method with `#[boxed_async]` behaves like an `async fn`.

use std::{
    fmt::Display,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use millpond_macros::boxed_async;

#[boxed_async]
trait Example: Sync {
    async fn owners(&self, counted: &Arc<()>, unused: Arc<()>) -> usize;

    async fn shown(&self, text: &str, is_number: &(dyn Fn(&str) -> bool + Sync)) -> Box<dyn Display + Send> {
        if is_number(&text.to_lowercase()) {
            return Box::new(text.len());
        }
        Box::new(text.to_owned())
    }
}

#[boxed_async]
impl Example for () {
    async fn owners(&self, counted: &Arc<()>, _: Arc<()>) -> usize {
        Arc::strong_count(counted)
    }
}

fn ready<T>(future: impl Future<Output = T>) -> T {
    match std::pin::pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("it waits for nothing"),
    }
}

#[test]
fn an_argument_without_a_name_lives_until_the_future_ends() {
    let permit = Arc::new(());
    assert_eq!(ready(().owners(&permit, permit.clone())), 2);
    assert_eq!(Arc::strong_count(&permit), 1);
}

#[test]
fn each_returned_value_is_coerced_to_the_declared_type() {
    let example: &dyn Example = &();
    assert_eq!(ready(example.shown("press", &|_| true)).to_string(), "5");
    assert_eq!(ready(example.shown("press", &|_| false)).to_string(), "press");
}
