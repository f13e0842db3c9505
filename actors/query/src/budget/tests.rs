use super::*;

const MIB: usize = 1 << 20;

fn budgets() -> Budgets {
    Budgets::new(&MemorySettings { retained_bytes_max: 8 << 20, queries_bytes_max: 16 << 20, ..Default::default() })
}

/// Takes all that a login gets.
fn greedy(budget: &Budget, login: &str) -> Charge {
    let mut charge = budget.count(&login.into(), 0);
    while charge.grow(1024).is_ok() {}
    charge
}

#[test]
fn a_login_gets_most_of_what_the_others_leave() {
    let budget = budgets().retained;
    let (first, second) = (greedy(&budget, "first"), greedy(&budget, "second"));
    assert_eq!((first.bytes() >> 10, second.bytes() >> 10), (5375, 1344));
    drop((first, second));
    assert_eq!(budget.used(), 0);
}

#[test]
fn many_greedy_logins_leave_room_for_a_modest_one() {
    let budget = budgets().retained;
    let _greedy: Vec<Charge> = (0..50).map(|number| greedy(&budget, &number.to_string())).collect();
    assert!(budget.take(&"press".into(), 1024).is_ok());
    let _more: Vec<Charge> = (50..200).map(|number| greedy(&budget, &number.to_string())).collect();
    assert_eq!(budget.used(), 8 * MIB);
}

#[test]
fn stored_data_beyond_the_limit_counts_and_leaves_the_reserve() {
    let budget = budgets().retained;
    let mut stored = budget.count(&"camera".into(), 20 * MIB);
    assert!(stored.grow(1).is_err() && stored.grow(0).is_ok());
    assert_eq!(greedy(&budget, "press").bytes(), 16 << 10);
}

#[test]
fn a_refusal_names_the_key_and_says_whether_waiting_helps() {
    let (budgets, login) = (budgets(), Arc::from("analyst"));
    let _running = budgets.queries.take(&login, 8 * MIB);
    let refusals = [4, 12].map(|mib| budgets.queries.take(&login, mib * MIB).expect_err("too much"));
    assert!(matches!(refusals, [Exceeded::Share { .. }, Exceeded::Size { .. }]));
    assert!(refusals.iter().all(|refusal| refusal.to_string().contains("`memory.queries_bytes_max`")));
    assert_eq!(budgets.refused.with_label_values(&["queries"]).get(), 2);
    assert_eq!(budgets.used.with_label_values(&["queries"]).get(), 8 << 20);
}

#[test]
fn a_query_keeps_the_memory_of_its_largest_page_until_it_ends() {
    let (budget, login) = (budgets().queries, Arc::from("analyst"));
    let meter = budget.meter(&login).expect("room");
    meter.part().add(4 * MIB).expect("room");
    let rival = greedy(&budget, "analyst");
    for _ in 0..3 {
        assert_eq!(meter.part().add(4 * MIB), Ok(()));
    }
    assert!(meter.part().add(5 * MIB).is_err());
    drop((meter, rival));
    assert_eq!(budget.used(), 0);
}
