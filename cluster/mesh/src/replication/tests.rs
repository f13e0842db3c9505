//! Tests of one state machine, and of many on a simulated site.

mod converges;
mod facts;
mod site;
