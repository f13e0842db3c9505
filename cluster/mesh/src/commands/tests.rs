use proptest::prelude::*;
use serde_json::json;

use super::*;

fn command(id: &str, device: &str, deadline_ms: i64, created: u64) -> Command {
    Command {
        id: CommandId(id.to_string()),
        device: device.to_string(),
        name: "restart".to_string(),
        body: json!({}),
        deadline: Timestamp::from_millis(deadline_ms),
        created: Hlc(created),
    }
}

fn give(commands: &mut Commands, ms: i64, input: Input) -> Vec<Effect> {
    let mut effects = Vec::new();
    commands.handle(Timestamp::from_millis(ms), input, &mut effects);
    effects
}

fn answered(id: &str, answer: Result<Json, String>) -> Input {
    Input::Answered { id: CommandId(id.to_string()), device: "press".to_string(), answer }
}

#[test]
fn a_command_waits_for_its_device_and_is_confirmed_once() {
    let mut commands = Commands::default();
    let (id, restart) = (CommandId("1".to_string()), command("1", "press", 9_000, 1));
    let entry = Entry { command: restart.clone(), status: Status::Queued };
    assert_eq!(give(&mut commands, 0, Input::Submit(restart.clone())), [Effect::Save(id.clone(), Some(entry))]);
    assert_eq!(give(&mut commands, 1, Input::DeviceUp("press".to_string())), [], "not on disk yet");
    assert_eq!(give(&mut commands, 2, Input::Saved(id.clone())), [Effect::Deliver(restart.clone())]);
    assert_eq!(give(&mut commands, 3, Input::Submit(restart.clone())), [], "known");
    assert_eq!(give(&mut commands, 4, Input::DeviceDown("press".to_string())), []);
    assert_eq!(give(&mut commands, 5, Input::DeviceUp("press".to_string())), [Effect::Deliver(restart)]);
    let done = Status::Delivered(json!("ok"));
    let [Effect::Save(_, Some(entry))] = &give(&mut commands, 6, answered("1", Ok(json!("ok"))))[..] else { panic!() };
    assert_eq!(entry.status, done);
    assert_eq!(give(&mut commands, 7, answered("1", Err("late".to_string()))), []);
    assert_eq!(give(&mut commands, 8, Input::Saved(id.clone())), [Effect::Confirm(id.clone(), done.clone())]);
    assert_eq!(give(&mut commands, 20_000, Input::Tick), []);
    assert_eq!(commands.status(&id), Some(&done));
    assert_eq!(commands.open("press").count(), 0);
}

#[test]
fn a_command_expires_at_its_deadline_wherever_it_is() {
    let mut commands = Commands::default();
    for (id, device) in [("1", "press"), ("2", "away")] {
        give(&mut commands, 0, Input::Submit(command(id, device, 1_000, 1)));
        give(&mut commands, 0, Input::Saved(CommandId(id.to_string())));
    }
    give(&mut commands, 1, Input::DeviceUp("press".to_string()));
    assert_eq!(give(&mut commands, 999, Input::Tick), []);
    let effects = give(&mut commands, 1_000, Input::DeviceUp("away".to_string()));
    assert_eq!(effects.len(), 2, "both expire, none is delivered: {effects:?}");
    assert_eq!(give(&mut commands, 1_001, answered("1", Ok(json!(1)))), []);
    let confirmed = give(&mut commands, 1_002, Input::Saved(CommandId("1".to_string())));
    assert_eq!(confirmed, [Effect::Confirm(CommandId("1".to_string()), Status::Expired)]);
    let refused = give(&mut commands, 1_003, Input::Submit(command("3", "press", 1_003, 1)));
    assert_eq!(refused, [Effect::Refuse(CommandId("3".to_string()))]);
}

#[test]
fn after_a_start_what_was_open_is_delivered_in_order() {
    let sent = |id: &str, created, status| Entry { command: command(id, "press", 9_000, created), status };
    let saved =
        [sent("b", 1, Status::Sent), sent("a", 2, Status::Queued), sent("c", 0, Status::Failed("worn".to_string()))];
    let mut commands = Commands::new(saved);
    let effects = give(&mut commands, 1, Input::DeviceUp("press".to_string()));
    let order: Vec<_> = effects.iter().map(|effect| matches!(effect, Effect::Deliver(it) if it.id.0 == "b")).collect();
    assert_eq!(order, [true, false]);
}

fn of_peer(status: Status) -> Input {
    Input::Merge(Entry { command: command("1", "press", 9_000, 1), status })
}

#[test]
fn a_command_of_a_peer_is_delivered_unless_it_was_answered_there() {
    let (mut commands, id) = (Commands::default(), CommandId("1".to_string()));
    give(&mut commands, 0, Input::DeviceUp("press".to_string()));
    assert_eq!(give(&mut commands, 0, of_peer(Status::Expired)).len(), 1, "the peer's clock is wrong");
    assert_eq!(give(&mut commands, 1, Input::Saved(id.clone())), [Effect::Deliver(command("1", "press", 9_000, 1))]);
    assert_eq!(give(&mut commands, 2, of_peer(Status::Queued)), []);
    give(&mut commands, 3, Input::DeviceDown("press".to_string()));
    give(&mut commands, 3, of_peer(Status::Delivered(json!(1))));
    give(&mut commands, 4, Input::Saved(id.clone()));
    assert_eq!(give(&mut commands, 5, Input::DeviceUp("press".to_string())), []);
    assert_eq!(give(&mut commands, 6, Input::Submit(command("1", "press", 9_000, 2))), []);
    assert_eq!(commands.status(&id), Some(&Status::Delivered(json!(1))));
}

/// A caller sends a device the id `1`. Returns the command once it is on disk.
fn send(commands: &mut Commands, ms: i64, device: &str) -> Command {
    let draft =
        Draft { id: Some("1".into()), device: device.into(), name: "stop".into(), body: json!({}), deadline_s: None };
    let command = commands.create(Timestamp::from_millis(ms), Origin([1; 16]), draft).expect("it is valid");
    give(commands, ms, Input::Submit(command.clone()));
    give(commands, ms, Input::Saved(command.id.clone()));
    command
}

fn status_at<'a>(commands: &'a Commands, device: &str) -> Option<&'a Status> {
    commands.status(&commands.id_for(device, "1"))
}

#[test]
fn an_id_that_another_device_has_used_is_a_command_of_its_own() {
    let mut commands = Commands::default();
    send(&mut commands, 1, "press");
    give(&mut commands, 2, answered("1", Ok(json!("recipe"))));
    assert_eq!(status_at(&commands, "oven"), None);
    let second = send(&mut commands, 3, "oven");
    assert_eq!(second.id.chosen(), "1");
    assert_eq!(send(&mut commands, 4, "oven").id, second.id, "a repetition is the same command");
    assert_eq!(give(&mut commands, 5, Input::DeviceUp("oven".to_string())), [Effect::Deliver(second)]);
    assert_eq!(status_at(&commands, "press"), Some(&Status::Delivered(json!("recipe"))));
}

#[test]
fn nodes_that_gave_one_id_to_two_devices_agree_on_both_commands() {
    let rows = |commands: &Commands| Vec::from_iter(commands.all.values().map(|kept| kept.entry.clone()));
    for press_ms in [1, 2, 3] {
        let mut north = Commands::default();
        let mut south = Commands::default();
        send(&mut north, press_ms, "press");
        send(&mut south, 2, "oven");
        give(&mut north, 4, answered("1", Ok(json!("recipe"))));
        for entry in rows(&north) {
            give(&mut south, 5, Input::Merge(entry));
        }
        for entry in rows(&south) {
            give(&mut north, 5, Input::Merge(entry));
        }
        assert_eq!(rows(&north), rows(&south));
        assert_eq!(status_at(&south, "press"), Some(&Status::Delivered(json!("recipe"))));
        assert_eq!(status_at(&north, "oven"), Some(&Status::Queued));
    }
}

#[test]
fn outcomes_agree_in_any_order() {
    let all = [Status::Queued, Status::Expired, Status::Failed("worn".to_string()), Status::Delivered(json!(1))];
    for first in 0..all.len() {
        let mut commands = Commands::default();
        all.iter()
            .cycle()
            .skip(first)
            .take(all.len())
            .for_each(|status| drop(give(&mut commands, 9_000, of_peer(status.clone()))));
        assert_eq!(commands.status(&CommandId("1".to_string())), all.last());
    }
}

#[test]
fn what_a_caller_describes_becomes_a_command_or_is_rejected() {
    let (now, me) = (Timestamp::from_millis(1_000), Origin([1; 16]));
    let draft = |id: Option<&str>, device: &str, name: &str, deadline_s| Draft {
        id: id.map(str::to_string),
        device: device.to_string(),
        name: name.to_string(),
        body: json!({}),
        deadline_s,
    };
    let mut commands = Commands::default();
    let created = commands.create(now, me, draft(Some("c-1"), "press", "stop", Some(2.0))).expect("it is valid");
    assert_eq!((created.id.0.as_str(), created.deadline), ("c-1", Timestamp::from_millis(3_000)));
    let first = commands.create(now, me, draft(None, "press", "stop", None)).expect("it is valid");
    let second = commands.create(now, me, draft(None, "press", "stop", None)).expect("it is valid");
    assert!(first.id != second.id && first.created < second.created, "one after the other in the same millisecond");
    for (wrong, why) in [
        (draft(Some("c/1"), "press", "stop", None), Invalid::Id),
        (draft(None, "press", "", None), Invalid::NameOrBody),
        (draft(None, "press", "stop", Some(0.0)), Invalid::Deadline),
        (draft(None, "press", "stop", Some(f64::NAN)), Invalid::Deadline),
        (draft(None, "+/#", "stop", None), Invalid::Device(InvalidName("+/#".to_string()))),
    ] {
        assert_eq!(commands.create(now, me, wrong), Err(why));
    }
}

#[test]
fn a_command_of_another_node_must_be_one_that_this_node_could_have_created() {
    let mut commands = Commands::default();
    let sound = command("c-1", "press-1", 1, 7 << 16);
    assert_eq!(commands.accept(&sound), Ok(()));
    let no_later_time = Command { created: Hlc(u64::MAX), ..sound.clone() };
    let wrong = [no_later_time, command("c-1", "+/#", 1, 1), command("c/1", "press-1", 1, 1)];
    assert!(wrong.iter().all(|command| commands.accept(command) == Err(Invalid::Malformed)));
    let (now, draft) =
        (Timestamp(0), Draft { id: None, device: "d".into(), name: "n".into(), body: json!(1), deadline_s: None });
    let next = commands.create(now, Origin([1; 16]), draft).expect("it is valid");
    assert!(next.created > sound.created, "its clock was ahead of this node's");
}

#[test]
fn a_device_has_a_bounded_number_of_open_commands() {
    let mut commands = Commands::default();
    for number in 0..OPEN_MAX {
        give(&mut commands, 0, Input::Submit(command(&number.to_string(), "press", 9_000, number as u64)));
    }
    let refused = give(&mut commands, 0, Input::Submit(command("more", "press", 9_000, 1)));
    assert_eq!(refused, [Effect::Refuse(CommandId("more".to_string()))]);
}

#[derive(Clone, Debug)]
enum Step {
    Submit(u8),
    Saved,
    Up(u8),
    Down(u8),
    Answer(u8, bool),
    Pass(u16),
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (0..12u8).prop_map(Step::Submit),
        Just(Step::Saved),
        Just(Step::Saved),
        (0..2u8).prop_map(Step::Up),
        (0..2u8).prop_map(Step::Down),
        (0..12u8, any::<bool>()).prop_map(|(id, done)| Step::Answer(id, done)),
        (0..600u16).prop_map(Step::Pass),
        Just(Step::Restart),
    ]
}

proptest! {
    #[test]
    fn outcomes_come_once_and_nothing_is_delivered_late_or_unsaved(steps in proptest::collection::vec(step(), 0..80)) {
        let mut commands = Commands::default();
        let mut disk: BTreeMap<CommandId, Entry> = BTreeMap::new();
        let mut saves: std::collections::VecDeque<(CommandId, Option<Entry>)> = Default::default();
        let mut confirmed: BTreeMap<CommandId, Status> = BTreeMap::new();
        let mut ms = 0i64;
        for step in steps {
            let device = |id: u8| if id.is_multiple_of(2) { "press" } else { "oven" };
            let input = match step {
                Step::Submit(id) => Input::Submit(command(&id.to_string(), device(id), ms + 300 + i64::from(id) * 40, u64::from(id))),
                Step::Saved => {
                    let Some((id, entry)) = saves.pop_front() else { continue };
                    match entry {
                        Some(entry) => drop(disk.insert(id.clone(), entry)),
                        None => drop(disk.remove(&id)),
                    }
                    Input::Saved(id)
                }
                Step::Up(id) => Input::DeviceUp(device(id).to_string()),
                Step::Down(id) => Input::DeviceDown(device(id).to_string()),
                Step::Answer(id, done) => Input::Answered {
                    id: CommandId(id.to_string()),
                    device: device(id).to_string(),
                    answer: if done { Ok(json!(1)) } else { Err("no".to_string()) },
                },
                Step::Pass(by) => {
                    ms += i64::from(by);
                    Input::Tick
                }
                Step::Restart => {
                    commands = Commands::new(disk.values().cloned());
                    saves.clear();
                    continue;
                }
            };
            for effect in give(&mut commands, ms, input) {
                match effect {
                    Effect::Save(id, entry) => saves.push_back((id, entry)),
                    Effect::Deliver(command) => {
                        prop_assert!(command.deadline > Timestamp::from_millis(ms));
                        prop_assert!(disk.get(&command.id).is_some_and(|entry| entry.status == Status::Queued));
                    }
                    Effect::Confirm(id, status) => {
                        prop_assert_eq!(disk.get(&id).map(|entry| &entry.status), Some(&status));
                        prop_assert!(confirmed.insert(id, status).is_none());
                    }
                    Effect::Refuse(_) => {}
                }
            }
        }
    }
}

#[test]
fn a_command_that_a_fast_clock_has_dated_expires_when_the_clock_is_corrected() {
    let mut commands = Commands::default();
    for (id, ms) in [("right", 1_000), ("fast", 7_200_000)] {
        give(&mut commands, ms, Input::Submit(command(id, "press", ms + 86_400_000, Hlc(0).tick(ms).0)));
    }
    give(&mut commands, 2_000, Input::Tick);
    let states = ["right", "fast"].map(|id| commands.status(&CommandId(id.to_owned())));
    assert_eq!(states, [Some(&Status::Queued), Some(&Status::Expired)]);
}
