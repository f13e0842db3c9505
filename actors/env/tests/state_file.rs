//! State files that are damaged or cannot be read.

use millpond_env::{
    Encoding, Env, StateFile, StateFileError,
    testing::{self, Memory},
};

fn file(env: &Env) -> StateFile<Vec<u8>> {
    StateFile::new(env, "sinks/erp", Encoding::Json)
}

#[tokio::test]
async fn each_damaged_version_is_kept_and_reported_until_it_is_deleted() {
    let memory = Memory::default();
    let env = testing::env(&memory);
    assert_eq!(env.state_file_problems().await, [""; 0]);
    for damaged in ["[1,", ""] {
        env.disk.write("sinks/erp", damaged.as_bytes()).unwrap();
        assert_eq!(file(&env).load().await.unwrap(), None);
        file(&env).save(vec![7]).await.unwrap();
    }
    assert_eq!(env.disk.read("damaged/sinks+erp.1").unwrap().unwrap(), b"[1,");
    assert_eq!(env.state_file_problems().await.len(), 2);

    let restarted = testing::env(&memory);
    assert_eq!(file(&restarted).load_intact().await.unwrap(), Some(vec![7]));
    assert!(restarted.state_file_problems().await[1].starts_with("sinks/erp is damaged"));
    restarted.disk.remove("damaged/sinks+erp.1").unwrap();
    restarted.disk.remove("damaged/sinks+erp.2").unwrap();
    assert_eq!(restarted.state_file_problems().await, [""; 0]);
}

#[tokio::test]
async fn a_file_that_was_set_aside_is_not_taken_for_one_that_never_existed() {
    let env = testing::blank_env();
    assert_eq!(file(&env).load_intact().await.unwrap(), None);
    env.disk.write("sinks/erp", b"{").unwrap();
    for _ in 0..2 {
        assert!(matches!(file(&env).load_intact().await, Err(StateFileError::Damaged(_))));
    }
    env.disk.remove("damaged/sinks+erp.1").unwrap();
    assert_eq!(file(&env).load_intact().await.unwrap(), None);
}

#[tokio::test]
async fn a_file_that_cannot_be_read_is_reported_and_not_replaced() {
    let env = testing::blank_env();
    env.disk.write("sinks/erp/in-a-folder", b"").unwrap();
    assert!(file(&env).load().await.is_err() && file(&env).save(vec![1]).await.is_err());
    assert!(env.state_file_problems().await[0].starts_with("cannot read sinks/erp"));
    env.disk.remove("sinks/erp/in-a-folder").unwrap();
    assert_eq!(file(&env).load().await.unwrap(), None);
    file(&env).save(vec![1]).await.unwrap();
    assert_eq!(env.state_file_problems().await, [""; 0]);
}
