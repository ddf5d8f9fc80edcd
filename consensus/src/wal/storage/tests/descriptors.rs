//! Tests that a shortage of file descriptors loses nothing.

use std::io::Read as _;
use std::process::{Command, Stdio};

use super::*;
use crate::testing::spawn::spawn_exclusively;

/// Runs the current test in a child process, because all threads share the descriptors. Returns false in the child.
fn passes_in_child_with_few_descriptors(test: &str) -> bool {
    const CHILD: &str = "ORDAIN_FEW_DESCRIPTORS";
    if std::env::var_os(CHILD).is_some() {
        return false;
    }
    let child = spawn_exclusively(|| {
        let mut child = Command::new("sh")
            .args(["-c", "echo && ulimit -n 64 && exec \"$0\" \"$1\""])
            .arg(std::env::current_exe().unwrap())
            .arg(test)
            .env(CHILD, "1")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        // `spawn` can return before the kernel has closed the inherited descriptors, so wait for the `echo`.
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        child
    });
    let output = child.wait_with_output().unwrap();
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"),
        "{output:?}"
    );
    true
}

fn take_all_descriptors() -> Vec<std::fs::File> {
    std::iter::from_fn(|| std::fs::File::open("/dev/null").ok()).collect()
}

#[test]
fn descriptor_shortage_during_rotation_loses_nothing() {
    if passes_in_child_with_few_descriptors("descriptor_shortage_during_rotation_loses_nothing") {
        return;
    }
    let mut world = World::new();
    world.write("one", entries(1..=200, 1));
    for file in 1..20 {
        let writes = [(channel("one"), entries(200 * file + 1..=200 * file + 200, 1))];
        let new_file = world
            .folder()
            .join(format!("{:016}.raftlog", world.files().len() + 1));
        let log = world.log();
        let written = std::thread::scope(|scope| {
            let thread = scope.spawn(|| log.write(&writes));
            while !new_file.exists() && !thread.is_finished() {
                std::hint::spin_loop();
            }
            let _taken = take_all_descriptors();
            thread.join().unwrap()
        });
        if let Err(error) = written {
            assert!(matches!(error, LogError::OutOfDescriptors { .. }), "{error}");
            assert!(!new_file.exists());
            log.write(&writes).unwrap();
        }
    }
    world.open().unwrap();
    assert_eq!(world.indexes("one"), (1..=4000).collect::<Vec<_>>());
}

#[test]
fn write_without_descriptors_can_be_retried() {
    if passes_in_child_with_few_descriptors("write_without_descriptors_can_be_retried") {
        return;
    }
    let mut world = World::new();
    world.write("one", entries(1..=200, 1));
    let mut taken = take_all_descriptors();
    let write = || world.log().write(&[(channel("one"), entries(201..=202, 1))]);
    assert!(write().is_err(), "the write should need a new file");
    while let Err(error) = write() {
        assert!(matches!(error, LogError::OutOfDescriptors { .. }), "{error}");
        taken.pop().unwrap();
    }
    drop(taken);
    world.open().unwrap();
    assert_eq!(world.indexes("one"), (1..=202).collect::<Vec<_>>());
}
