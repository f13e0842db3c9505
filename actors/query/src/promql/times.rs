//! The times at which an expression and its parts are evaluated.

use millpond_core::time::{Span, Timestamp};

use super::tree::{At, Node, Plan, Shift, Subquery};

/// Maximum number of times of a subquery.
const INNER_MAX: i64 = 250_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Times {
    pub first: Timestamp,
    /// 0 for a single time.
    pub step: Span,
    pub count: usize,
}

impl Times {
    pub fn single(at: Timestamp) -> Times {
        Times { first: at, step: Span::ZERO, count: 1 }
    }

    pub fn at(&self, number: usize) -> Timestamp {
        self.first.saturating_add(Span(self.step.0.saturating_mul(number as i64)))
    }

    pub fn last(&self) -> Timestamp {
        self.at(self.count.saturating_sub(1))
    }

    pub fn iter(self) -> impl Iterator<Item = Timestamp> {
        (0..self.count).map(move |number| self.at(number))
    }

    /// With `@` there is one time, which stands for all. `query` has the times of the whole query.
    pub(super) fn shifted(self, shift: Shift, query: Times) -> Times {
        let times = match shift.at {
            None => self,
            Some(At::Start) => Times::single(query.first),
            Some(At::End) => Times::single(query.last()),
            Some(At::Time(at)) => Times::single(at),
        };
        Times { first: times.first.saturating_sub(shift.offset), ..times }
    }
}

impl Subquery {
    /// The times of the inner expression, for those of the subquery after their shift.
    pub(super) fn inner(&self, outer: Times) -> Result<Times, String> {
        let number = |at: Timestamp| at.0.div_euclid(self.step.0);
        let before = number(outer.first.saturating_sub(self.range));
        let count = if outer.count == 0 { 0 } else { number(outer.last()).saturating_sub(before) };
        if count > INNER_MAX {
            return Err(format!("a subquery has more than {INNER_MAX} steps: choose a longer step than {}", self.step));
        }
        Ok(Times { first: Timestamp((before + 1).saturating_mul(self.step.0)), step: self.step, count: count as usize })
    }
}

impl Shift {
    fn end_at(&mut self, end: Timestamp) {
        if let Some(At::End) = self.at {
            self.at = Some(At::Time(end));
        }
    }
}

impl Plan {
    /// Lets `@ end()` mean the end that the request names, which can be after its last step.
    pub fn end_at(&mut self, end: Timestamp) {
        self.leaves.iter_mut().for_each(|leaf| leaf.shift.end_at(end));
        let mut open = vec![&mut self.root];
        while let Some(node) = open.pop() {
            match node {
                Node::Number(_) | Node::Time | Node::Leaf(_) => {}
                Node::Call(_, args) => open.extend(args),
                Node::Binary(binary) => open.extend([&mut binary.left, &mut binary.right]),
                Node::Aggregate(aggregate) => open.push(&mut aggregate.of),
                Node::Subquery(inner) => {
                    inner.shift.end_at(end);
                    open.push(&mut inner.of);
                }
            }
        }
    }

    pub fn has_subqueries(&self) -> bool {
        fn has(node: &Node) -> bool {
            match node {
                Node::Number(_) | Node::Time | Node::Leaf(_) => false,
                Node::Call(_, args) => args.iter().any(has),
                Node::Binary(binary) => has(&binary.left) || has(&binary.right),
                Node::Aggregate(aggregate) => has(&aggregate.of),
                Node::Subquery(_) => true,
            }
        }
        has(&self.root)
    }

    /// The times of each leaf, after its shift, for a `part` of those of the `query`.
    ///
    /// # Errors
    /// When a subquery has too many.
    pub fn times(&self, query: Times, part: Times) -> Result<Vec<Times>, String> {
        let (mut found, mut open) = (vec![Times::default(); self.leaves.len()], vec![(&self.root, part)]);
        while let Some((node, times)) = open.pop() {
            match node {
                Node::Number(_) | Node::Time => {}
                Node::Leaf(at) => found[*at] = times.shifted(self.leaves[*at].shift, query),
                Node::Call(_, args) => open.extend(args.iter().map(|arg| (arg, times))),
                Node::Binary(binary) => open.extend([(&binary.left, times), (&binary.right, times)]),
                Node::Aggregate(aggregate) => open.push((&aggregate.of, times)),
                Node::Subquery(inner) => open.push((&inner.of, inner.inner(times.shifted(inner.shift, query))?)),
            }
        }
        Ok(found)
    }
}
