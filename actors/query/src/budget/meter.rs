//! Counts the memory of one query while it runs, on any thread.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use parking_lot::Mutex;
use serde_json::Value;

use super::{Budget, Charge, Exceeded, UNKNOWN};

/// What any query needs, for buffers and for the piece of the response that is being sent.
const BASE_BYTES: usize = 128 << 10;
/// A gauge reports to its meter in steps of this size.
const STEP_BYTES: usize = 4 << 10;
/// An allocation is at least so much larger than its content.
pub(crate) const ALLOCATION_BYTES: usize = 24;
/// A node of the tree of a JSON object. The only one has up to 11 fields, and each of several about 6.
const NODE_BYTES: usize = 640;

/// The memory of a query, or of a [part](Meter::part) of it. Clones count together. The default has no limit, and is
/// for the node's own queries.
///
/// The charge of a query is the most that its parts have used at once. It lasts until the query ends, so an export that
/// has got the memory for one page also has it for the next.
#[derive(Clone, Debug, Default)]
pub struct Meter(Option<Arc<Part>>);

#[derive(Debug)]
struct Part {
    whole: Arc<Mutex<Whole>>,
    bytes: AtomicUsize,
}

#[derive(Debug)]
struct Whole {
    charge: Charge,
    used: usize,
}

/// Charges a meter with the greatest size that one structure has had.
#[derive(Debug)]
pub struct Gauge {
    meter: Meter,
    charged: usize,
}

impl Budget {
    /// Begins a query of a login.
    ///
    /// # Errors
    /// When the login has reached its share.
    pub fn meter(&self, login: &Arc<str>) -> Result<Meter, Exceeded> {
        let whole = Arc::new(Mutex::new(Whole { charge: self.take(login, BASE_BYTES)?, used: BASE_BYTES }));
        Ok(Meter(Some(Arc::new(Part { whole, bytes: AtomicUsize::new(0) }))))
    }
}

impl Meter {
    /// A meter of the same query, whose bytes are free for the query again when its last clone is dropped.
    pub fn part(&self) -> Meter {
        Meter(self.0.as_ref().map(|part| Arc::new(Part { whole: part.whole.clone(), bytes: AtomicUsize::new(0) })))
    }

    pub fn gauge(&self) -> Gauge {
        Gauge { meter: self.clone(), charged: 0 }
    }

    pub fn login(&self) -> Arc<str> {
        self.0.as_ref().map_or_else(|| UNKNOWN.into(), |part| part.whole.lock().charge.login.clone())
    }

    /// # Errors
    /// When the login would exceed its share.
    pub fn add(&self, bytes: usize) -> Result<(), Exceeded> {
        let Some(part) = &self.0 else { return Ok(()) };
        let mut whole = part.whole.lock();
        let used = whole.used.saturating_add(bytes);
        let more = used.saturating_sub(whole.charge.bytes);
        whole.charge.grow(more)?;
        whole.used = used;
        part.bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }
}

/// The meter does not count when queries are compared.
impl PartialEq for Meter {
    fn eq(&self, _: &Meter) -> bool {
        true
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        self.whole.lock().used -= self.bytes.load(Ordering::Relaxed);
    }
}

impl Gauge {
    /// The structure has this size now.
    ///
    /// # Errors
    /// When the login would exceed its share.
    #[inline]
    pub fn reach(&mut self, bytes: usize) -> Result<(), Exceeded> {
        if bytes > self.charged {
            let more = (bytes - self.charged).max(STEP_BYTES);
            self.meter.add(more)?;
            self.charged += more;
        }
        Ok(())
    }
}

/// The memory that a JSON value has allocated.
pub fn bytes_of(value: &Value) -> usize {
    match value {
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
        Value::String(text) => ALLOCATION_BYTES + text.len(),
        Value::Array(items) => {
            ALLOCATION_BYTES + items.iter().map(|item| size_of::<Value>() + bytes_of(item)).sum::<usize>()
        }
        Value::Object(fields) => {
            let nodes = if fields.len() <= 11 { 1 } else { 1 + fields.len() / 6 };
            let fields = fields.iter().map(|(name, value)| ALLOCATION_BYTES + name.len() + bytes_of(value));
            nodes * NODE_BYTES + fields.sum::<usize>()
        }
    }
}
