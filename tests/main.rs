//! Tests from outside: the real program, real clients, real files, and the rules for the repository's structure.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests stand in the real world")]

mod audit;
mod care;
mod clients;
mod cloud;
mod commands;
mod connectors;
mod console;
mod control;
mod crash;
mod demo;
mod disk_full;
mod faults;
mod house;
mod import;
mod logins;
mod memory;
mod metrics;
mod mqtt;
mod mqtt_power_cut;
mod netns;
mod notifications;
mod queries;
mod recorded;
mod replay;
mod setup;
mod sim;
mod site;
mod sites;
mod state_files;
mod support;
mod systemd;
mod traces;
mod upgrade;
mod version;
mod webhook;
