//! Each scenario in `regressions/` reproduces a fixed bug.

use millpond_core::planted::{Bug, plant};

use super::run;
use crate::{excuse::Excuse, promise::Promise};

const SEEDS: [u64; 3] = [1, 2, 3];
/// Any change gives a seed another course, so a bug is searched with more of them.
const SEARCHED: u64 = 16;

/// The scenario keeps its promises with every seed, and breaks one with each of the bugs.
fn check(scenario: &str, bugs: &[Bug]) {
    for seed in SEEDS {
        let report = run(scenario, seed).report;
        assert!(report.kept(), "{} with seed {seed}: {:#?}", report.scenario, report.broken);
    }
    for bug in bugs {
        plant(Some(*bug));
        let is_found = (1..=SEARCHED).any(|seed| !run(scenario, seed).report.kept());
        plant(None);
        assert!(is_found, "{bug:?} was not found");
    }
}

#[test]
fn a_released_device_stays_released_after_a_crash() {
    let report = run(include_str!("../../regressions/released_from_quarantine.toml"), 1).report;
    assert_eq!(report.holds(Promise::AssertionsHold), Some(true), "{:#?}", report.broken);
}

#[test]
fn an_unknown_device_stays_refused_when_it_moves() {
    let report = run(include_str!("../../regressions/unknown_device_moves.toml"), 1).report;
    assert_eq!(report.holds(Promise::AssertionsHold), Some(true), "{:#?}", report.broken);
}

fn check_company(scenario: &str) {
    for seed in 1..=4 {
        let report = run(scenario, seed).report;
        assert!(report.kept(), "{} with seed {seed}: {:#?}", report.scenario, report.broken);
    }
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_cloud_reopens_a_replica_after_its_disk_has_failed() {
    check(include_str!("../../regressions/cloud_disk_fails.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_total_warns_while_one_node_of_a_site_cannot_reach_the_cloud() {
    check(include_str!("../../regressions/node_without_uplink.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_short_outage_of_a_source_does_not_end_an_update() {
    check(include_str!("../../regressions/outage_during_trial.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_window_adds_up_a_declared_amount() {
    check(include_str!("../../regressions/amount_in_a_window.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn the_cloud_adds_up_a_declared_amount() {
    check(include_str!("../../regressions/amount_elsewhere.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn an_order_keeps_its_last_zero() {
    check(include_str!("../../regressions/order_as_number.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_text_stays_text_after_a_restart() {
    check(include_str!("../../regressions/text_forgotten.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_resent_order_counts_once() {
    check(include_str!("../../regressions/resend_as_number.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_total_warns_until_a_site_delivers_to_a_restarted_cloud() {
    check(include_str!("../../regressions/total_after_return.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn the_actor_of_a_site_continues_where_it_has_failed() {
    let bugs = [Bug::CoverageOfFirstOpening, Bug::PublishAgainAfterRestart];
    check(include_str!("../../regressions/site_actor_restarts.toml"), &bugs);
}

#[test]
#[ignore = "slow: a long simulation"]
fn rules_follow_a_device_from_a_node_that_has_just_restarted() {
    check(include_str!("../../regressions/short_kill.toml"), &[Bug::AwaitOldConfirmation]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_node_remembers_the_sinks_of_a_lost_peer_across_a_restart() {
    check(include_str!("../../regressions/peer_lost_early.toml"), &[Bug::SaveFirstCursorLate]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn an_alert_that_has_ended_and_is_forgotten_does_not_fire_again() {
    check(include_str!("../../regressions/alert_returns.toml"), &[Bug::RaiseForgottenAlerts]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn history_without_a_copy_shows_in_health_and_after_its_loss_in_warnings() {
    check(include_str!("../../regressions/replica_at_capacity.toml"), &[Bug::HideShortage, Bug::ForgetLosses]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_node_that_joins_a_reduced_site_waits_for_no_more_peers_than_it_has() {
    check(include_str!("../../regressions/joins_reduced_site.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn records_that_were_never_acknowledged_are_no_loss() {
    check(include_str!("../../regressions/unacknowledged_hole.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_replica_that_cannot_be_read_shows_no_restore() {
    check(include_str!("../../regressions/unread_replica.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn what_a_restored_node_stores_before_it_reaches_its_cloud_arrives_there() {
    let scenario = include_str!("../../regressions/restored_below_archive.toml");
    let restart = "[[fault]]\nat = \"147s\"\nkind = \"power_loss\"\nnode = \"north\"\ndown = \"1s\"";
    check(scenario, &[]);
    check(&format!("{scenario}\n{restart}"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_site_that_is_reduced_to_one_node_acknowledges_like_one() {
    check(include_str!("../../regressions/pair_reduced.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn clients_that_move_across_a_lossy_link_get_each_message_once_and_in_order() {
    check(include_str!("../../regressions/lossy_pair.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn long_resends_holes_and_restored_nodes_keep_their_promises() {
    check(include_str!("../../regressions/long_resend.toml"), &[]);
    check(include_str!("../../regressions/hole_in_replica.toml"), &[]);
    check(include_str!("../../regressions/restored_alone.toml"), &[]);
}

/// Only some seeds write a result under a number that the replica covers.
#[test]
#[ignore = "slow: a long simulation"]
fn a_restored_node_reuses_no_number_that_a_replica_covers() {
    let beside_gaps = include_str!("../../regressions/restored_beside_gaps.toml");
    let below_cloud = include_str!("../../regressions/restored_below_cloud.toml");
    for scenario in [beside_gaps, below_cloud] {
        for seed in 1..=SEARCHED {
            let report = run(scenario, seed).report;
            assert!(report.kept(), "{} with seed {seed}: {:#?}", report.scenario, report.broken);
        }
    }
}

#[test]
#[ignore = "slow: a long simulation"]
fn devices_that_move_and_full_disks_keep_their_promises() {
    for scenario in [
        include_str!("../../regressions/two_outages.toml"),
        include_str!("../../regressions/device_returns.toml"),
        include_str!("../../regressions/new_home_is_down.toml"),
        include_str!("../../regressions/poison_among_others.toml"),
        include_str!("../../regressions/little_space.toml"),
        include_str!("../../regressions/device_moves_on.toml"),
        include_str!("../../regressions/sent_and_gone.toml"),
    ] {
        check(scenario, &[]);
    }
}

/// A third of the seeds have the order that lost the news.
#[test]
#[ignore = "slow: a long simulation"]
fn a_node_hears_of_a_removal_that_overtakes_the_greeting() {
    for seed in 1..=SEARCHED {
        let report = run(include_str!("../../regressions/removed_while_away.toml"), seed).report;
        assert!(report.kept(), "seed {seed}: {:#?}", report.broken);
    }
}

#[test]
#[ignore = "slow: a long simulation"]
fn an_edit_is_at_a_peer_when_it_is_acknowledged() {
    check(include_str!("../../regressions/edit_before_loss.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn events_that_a_lost_disk_had_count_once_when_they_are_resent_to_the_new_one() {
    for seed in SEEDS {
        let report = run(include_str!("../../regressions/resent_after_wipe.toml"), seed).report;
        assert!(report.kept(), "{:#?}", report.broken);
        assert_eq!(Vec::from_iter(report.trials[&Promise::NothingTwice].excused.keys()), [&Excuse::ResentWhileApart]);
    }
}

#[test]
#[ignore = "slow: a long simulation"]
fn events_that_a_lost_node_had_count_once_when_they_are_resent_to_its_peer() {
    check(include_str!("../../regressions/resent_before_loss.toml"), &[Bug::IgnoreAbsentJournals]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn resent_events_count_once_when_both_nodes_that_stored_them_are_lost() {
    check(include_str!("../../regressions/both_lost.toml"), &[Bug::IgnoreAbsentJournals]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn resent_events_count_once_when_the_cloud_is_late_after_a_restore() {
    check(include_str!("../../regressions/resent_before_refill.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn resent_events_count_once_after_their_nodes_were_apart_for_a_day() {
    let report = run(include_str!("../../regressions/apart_for_days.toml"), 1).report;
    assert!(report.kept(), "{:#?}", report.broken);
    assert!(report.trials[&Promise::NothingTwice].excused.contains_key(&Excuse::ResentWhileApart));
}

#[test]
#[ignore = "slow: a long simulation"]
fn events_in_the_branch_of_a_restored_node_are_stored_once_when_they_are_resent_to_its_peer() {
    for seed in SEEDS {
        let report = run(include_str!("../../regressions/resent_after_restore.toml"), seed).report;
        assert!(report.kept(), "{:#?}", report.broken);
    }
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_node_that_can_reach_nothing_that_knows_better_may_repeat() {
    for (scenario, promise, excuse) in [
        (include_str!("../../regressions/repeated_while_apart.toml"), Promise::NothingTwice, Excuse::ResentWhileApart),
        (include_str!("../../regressions/restored_broker.toml"), Promise::MessagesArrive, Excuse::RestoredAlone),
    ] {
        let reports = SEEDS.map(|seed| run(scenario, seed).report);
        reports.iter().for_each(|report| assert!(report.kept(), "{:#?}", report.broken));
        assert!(reports.iter().any(|report| report.trials[&promise].excused.contains_key(&excuse)));
    }
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_node_that_a_machine_has_left_shows_its_newest_values() {
    for seed in SEEDS {
        let report = run(include_str!("../../regressions/newest_after_move.toml"), seed).report;
        assert!(report.kept(), "seed {seed}: {:#?}", report.broken);
    }
}

#[test]
#[ignore = "slow: a long simulation"]
fn restores_clones_and_a_deleted_log_change_no_answer() {
    for scenario in [
        include_str!("../../regressions/restore_counts_twice.toml"),
        include_str!("../../regressions/restore_hides_gap.toml"),
        include_str!("../../regressions/restore_splits_revisions.toml"),
        include_str!("../../regressions/clone_loses_and_repeats.toml"),
        include_str!("../../regressions/deleted_log.toml"),
        include_str!("../../regressions/clone_without_cloud.toml"),
        include_str!("../../regressions/other_site_restored.toml"),
        include_str!("../../regressions/other_site_wiped.toml"),
        include_str!("../../regressions/clone_polls.toml"),
        include_str!("../../regressions/resent_to_a_clone.toml"),
    ] {
        check_company(scenario);
    }
}

#[test]
#[ignore = "slow: a long simulation"]
fn another_site_gets_the_end_of_an_alert_whose_rule_was_withdrawn() {
    check(include_str!("../../regressions/alert_of_withdrawn_rule.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_site_that_no_longer_hears_another_one_warns() {
    check_company(include_str!("../../regressions/other_site_unheard.toml"));
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_wrong_clock_changes_no_answer_in_silence() {
    check_company(include_str!("../../regressions/newest_from_the_future.toml"));
    check_company(include_str!("../../regressions/slow_clock_rejects.toml"));
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_node_that_loses_its_journal_beside_a_wrong_clock_keeps_its_replicas() {
    check(include_str!("../../regressions/repair_beside_a_wrong_clock.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_node_whose_replicas_were_deleted_repairs_its_journal_from_its_peers() {
    check(include_str!("../../regressions/damage_without_replicas.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn namesakes_stay_apart_at_other_sites_and_in_the_cloud() {
    for scenario in [
        include_str!("../../regressions/namesakes_are_one.toml"),
        include_str!("../../regressions/newest_of_namesake.toml"),
        include_str!("../../regressions/other_site_uncorrected.toml"),
        include_str!("../../regressions/pattern_with_site.toml"),
        include_str!("../../regressions/tenant_refused.toml"),
    ] {
        check_company(scenario);
    }
}

#[test]
#[ignore = "slow: a long simulation"]
fn another_site_warns_of_panes_that_a_restore_has_left_short() {
    check(include_str!("../../regressions/panes_after_site_restore.toml"), &[Bug::HideGaps]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_node_that_was_paused_sends_again_what_its_cloud_has_lost_meanwhile() {
    check(include_str!("../../regressions/loss_during_pause.toml"), &[]);
}

#[test]
#[ignore = "slow: a long simulation"]
fn a_program_that_rejects_events_is_left_by_a_node_that_was_killed_after_its_trial() {
    check(include_str!("../../regressions/kill_after_trial.toml"), &[]);
}
