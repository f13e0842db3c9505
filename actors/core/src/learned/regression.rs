//! Predicts a metric from other metrics and their squares, by exponentially weighted least squares.
//!
//! The state is the covariance matrix of the terms, with the predicted metric last. Its Cholesky factor gives both the
//! prediction and the Mahalanobis distance of the operating point, which shows whether the model has seen such points.

use serde::{Deserialize, Serialize};

use super::{GIVEN_MAX, range::median_of_three, sampling::Sample};

const TERMS_MAX: usize = 2 * GIVEN_MAX + 1;
/// Samples between two factorizations.
const REFIT: u64 = 16;
/// Added to each variance, relative to it, so that terms may depend on each other.
const RIDGE: f64 = 1e-6;
/// The squared distance of an operating point that the device has for 1 % of the time.
const DISTANCE_MAX: f64 = 100.0;
/// A value that is this many standard deviations from both its neighbors is a glitch.
const GLITCH: f64 = 6.0;

/// The given metrics, and directly after them the predicted one.
type Point = [f64; GIVEN_MAX + 1];

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Regression {
    count: u64,
    /// A sample is learned when both its neighbors are known.
    previous: [Option<Point>; 2],
    /// The first point. Terms are relative to it, so that squares keep their precision.
    origin: Point,
    means: [f64; TERMS_MAX],
    /// Lower triangle, by rows.
    covariance: Vec<f64>,
    /// The means at the last factorization.
    center: [f64; TERMS_MAX],
    /// Lower triangle, by rows, with reciprocals on the diagonal.
    factor: Vec<f64>,
}

impl Regression {
    /// The usual value at the sample's first `given` metrics; `None` at an unfamiliar operating point.
    pub fn predict(&self, given: usize, sample: &Sample) -> Option<f64> {
        let last = 2 * given;
        if self.factor.len() != row(last).end {
            return None;
        }
        let mut terms = self.terms(given, &point(given, sample));
        for at in 0..last {
            let factor = &self.factor[row(at)];
            terms[at] = (terms[at] - self.center[at] - dot(factor, &terms[..at])) * factor[at];
        }
        let terms = &terms[..last];
        let is_familiar = dot(terms, terms) <= DISTANCE_MAX.min(self.count as f64 / 4.0);
        is_familiar.then(|| self.center[last] + dot(&self.factor[row(last)], terms))
    }

    /// `weight` is the share of the model that the sample replaces.
    pub fn learn(&mut self, given: usize, sample: &Sample, weight: f64) {
        let (last, after) = (2 * given, point(given, sample));
        let previous = self.previous;
        self.previous = [previous[1], Some(after)];
        let [Some(before), Some(point)] = previous else { return };
        self.covariance.resize(row(last).end, 0.0);
        let is_glitch = |at: usize| {
            let neighbors = after[at] - before[at];
            let excess = (point[at] - median_of_three(before[at], after[at], point[at])) / GLITCH;
            excess * excess > self.covariance[row(2 * at).end - 1] + neighbors * neighbors
        };
        if (0..=given).any(is_glitch) {
            return;
        }
        if self.count == 0 {
            self.origin = point;
        }
        self.count = self.count.saturating_add(1);
        let weight = weight.max(1.0 / self.count as f64);
        let mut deltas = self.terms(given, &point);
        for at in 0..=last {
            deltas[at] -= self.means[at];
            let step = weight * deltas[at];
            self.means[at] += step;
            for (cell, delta) in self.covariance[row(at)].iter_mut().zip(&deltas) {
                *cell = (1.0 - weight) * (*cell + step * delta);
            }
        }
        if self.count.is_multiple_of(REFIT) {
            self.factorize(last);
        }
    }

    /// The model of all parts together, each with its number of devices. `None` while none has learned enough.
    pub fn pooled(given: usize, parts: &[(&Regression, usize)]) -> Option<Regression> {
        let last = 2 * given;
        let parts = || parts.iter().filter(|(part, _)| part.count >= REFIT && part.covariance.len() == row(last).end);
        let mut all = Regression {
            origin: parts().next()?.0.origin,
            covariance: vec![0.0; row(last).end],
            ..Regression::default()
        };
        let mut devices = 0.0;
        for (part, size) in parts() {
            devices += (*size).max(1) as f64;
            let weight = (*size).max(1) as f64 / devices;
            // With an origin that is less by d, the term x becomes x + d, and x² becomes x² + 2dx + d².
            let shift = |at: usize| if at < last { part.origin[at / 2] - all.origin[at / 2] } else { 0.0 };
            let mix = |at: usize| [(at, 1.0), (at - at % 2, 2.0 * shift(at) * (at % 2) as f64)];
            let cell = |a: usize, b: usize| part.covariance[row(a.max(b)).start + a.min(b)];
            let mut deltas = [0.0; TERMS_MAX];
            for (at, delta) in deltas.iter_mut().enumerate().take(last + 1) {
                let constant = if at % 2 == 0 { shift(at) } else { shift(at) * shift(at) };
                *delta =
                    mix(at).iter().map(|(term, by)| part.means[*term] * by).sum::<f64>() + constant - all.means[at];
            }
            let mut covariance = std::mem::take(&mut all.covariance);
            for (a, b) in (0..=last).flat_map(|a| (0..=a).map(move |b| (a, b))) {
                let theirs: f64 =
                    mix(a).iter().flat_map(|(x, by_x)| mix(b).map(|(y, by_y)| cell(*x, y) * by_x * by_y)).sum();
                let own = &mut covariance[row(a).start + b];
                *own = (1.0 - weight) * (*own + weight * deltas[a] * deltas[b]) + weight * theirs;
            }
            all.covariance = covariance;
            all.means.iter_mut().zip(deltas).for_each(|(mean, delta)| *mean += weight * delta);
            all.count = all.count.saturating_add(part.count);
        }
        all.factorize(last);
        Some(all)
    }

    fn factorize(&mut self, last: usize) {
        self.center = self.means;
        self.factor.clone_from(&self.covariance);
        for at in 0..=last {
            let (above, own) = self.factor.split_at_mut(row(at).start);
            for column in 0..at {
                let other = &above[row(column)];
                own[column] = (own[column] - dot(&own[..column], other)) * other[column];
            }
            let variance = own[at] * (1.0 + RIDGE) - dot(&own[..at], &own[..at]);
            // A constant term has no variance. Any other value of it is then unfamiliar.
            own[at] = 1.0 / variance.max(1e-100).sqrt();
        }
    }

    fn terms(&self, given: usize, point: &Point) -> [f64; TERMS_MAX] {
        let mut terms = [0.0; TERMS_MAX];
        for at in 0..given {
            let value = point[at] - self.origin[at];
            (terms[2 * at], terms[2 * at + 1]) = (value, value * value);
        }
        terms[2 * given] = point[given];
        terms
    }
}

fn point(given: usize, sample: &Sample) -> Point {
    std::array::from_fn(|at| if at < given { sample.given[at] } else { sample.value })
}

/// The positions of a row in a lower triangle.
fn row(at: usize) -> std::ops::Range<usize> {
    at * (at + 1) / 2..(at + 1) * (at + 2) / 2
}

/// Ends with the shorter slice.
fn dot(a: &[f64], b: &[f64]) -> f64 {
    a.iter().zip(b).fold(0.0, |sum, (a, b)| sum + a * b)
}
