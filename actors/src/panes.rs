//! Panes that are merged from those of several nodes or sites.

pub mod branch_totals;
pub mod cross_site_windows;
pub(crate) mod partial_panes;
pub(crate) mod site_panes;
pub mod site_windows;
pub mod skipped;
