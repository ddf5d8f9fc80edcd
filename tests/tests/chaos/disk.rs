//! A node's disk: ext4 on a loop device, which can fill up, hang, lose power or be replaced.

use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;
use tempfile::TempDir;
use tests::fixture::clients::until;
use tests::fixture::cluster::check::TIMEOUT;
use tests::fixture::wait;

/// The image is sparse, and filling the disk allocates no memory.
const DISK_BYTES: u64 = 2 << 30;
const BLOCK_BYTES: u64 = 4096;
const LOOP_MAJOR: u32 = 7;

/// A Perl script that issues `FS_IOC_SHUTDOWN` with `NOLOGFLUSH` on stdin's file system. Calling the ioctl from Rust
/// would need unsafe code, which the workspace forbids.
const SHUTDOWN: &str = r#"ioctl(STDIN, 0x8004587d, my $flags = pack("L", 2)) or die $!"#;

/// A shell script that freezes a file system until stdin is closed. A process that waits for a frozen file system
/// cannot be killed, so the thaw must happen even if the suite is killed.
const FREEZE: &str =
    r#"trap '' PIPE; fsfreeze --freeze "$0" || exit; echo; read -r _; fsfreeze --unfreeze "$0""#;

/// Blocks all writes to a disk until it is dropped.
pub(crate) struct Hang(Child);

impl Drop for Hang {
    fn drop(&mut self) {
        // Waiting closes the script's stdin.
        let _ = self.0.wait();
    }
}

/// The kernel releases the loop device when the disk is unmounted, which happens at the latest when the suite's mount
/// namespace is destroyed.
pub(crate) struct Disk {
    folder: TempDir,
}

impl Disk {
    pub(crate) fn new() -> Self {
        let folder = TempDir::new_in("/run").expect("a folder in the suite's tmpfs");
        let disk = Self { folder };
        for folder in [disk.root(), disk.archive()] {
            fs::create_dir(folder).expect("a folder");
        }
        disk.format();
        disk.mount();
        disk
    }

    /// Returns the mount point.
    pub(crate) fn root(&self) -> PathBuf {
        self.folder.path().join("disk")
    }

    /// Returns a folder for the node's archive, which the disk's faults do not affect.
    pub(crate) fn archive(&self) -> PathBuf {
        self.folder.path().join("archive")
    }

    /// Allocates all free space.
    pub(crate) fn fill(&self) {
        let file = match File::options().append(true).create(true).open(self.filler()) {
            Err(error) if error.kind() == std::io::ErrorKind::StorageFull => return,
            opened => opened.expect("the filler file should open"),
        };
        let (mut offset, mut bytes) = (0, DISK_BYTES);
        while bytes >= BLOCK_BYTES {
            match fallocate(&file, FallocateFlags::empty(), offset, bytes) {
                Ok(()) => offset += bytes,
                Err(Errno::NOSPC) => bytes /= 2,
                Err(error) => panic!("cannot fill the disk: {error}"),
            }
        }
    }

    /// Reverts [`fill`](Self::fill), unless a power failure or a wipe has already done so.
    pub(crate) fn free(&self) {
        if self.filler().exists() {
            fs::remove_file(self.filler()).expect("the filler file should be removed");
            self.open_root().sync_all().expect("the removal should be synced");
        }
    }

    /// No other method may be called while the disk hangs.
    pub(crate) fn hang(&self) -> Hang {
        self.open_mounted_root();
        let script = Command::new("sh")
            .args(["-c", FREEZE])
            .arg(self.root())
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let mut hang = Hang(script.expect("a shell"));
        let stdout = hang.0.stdout.as_mut().expect("stdout is piped");
        stdout.read_exact(&mut [0]).expect("the disk should freeze");
        hang
    }

    /// Discards all unsynced writes. No process may be using the disk.
    pub(crate) fn lose_power(&self) {
        run(Command::new("perl")
            .args(["-e", SHUTDOWN])
            .stdin(self.open_mounted_root()));
        self.unmount();
        self.mount();
    }

    fn open_mounted_root(&self) -> File {
        let root = self.open_root();
        let device = root.metadata().expect("the mount point's metadata").dev();
        let parent = fs::metadata(self.folder.path()).expect("the folder's metadata");
        assert!(
            device != parent.dev() && rustix::fs::major(device) == LOOP_MAJOR,
            "refusing to disrupt a file system that is not the test's loop device"
        );
        root
    }

    /// Replaces the disk with an empty one. No process may be using the disk.
    pub(crate) fn wipe(&self) {
        self.unmount();
        self.format();
        self.mount();
    }

    fn image(&self) -> PathBuf {
        self.folder.path().join("image")
    }

    fn filler(&self) -> PathBuf {
        self.root().join("filler")
    }

    fn open_root(&self) -> File {
        File::open(self.root()).expect("the mount point should open")
    }

    fn format(&self) {
        // Use a new inode, because the previous loop device may not be released yet.
        let image = tempfile::NamedTempFile::new_in(self.folder.path()).expect("an image file");
        image.as_file().set_len(DISK_BYTES).expect("a sparse file");
        image.persist(self.image()).expect("the image should be renamed");
        let options = "-q -m 0 -b 4096 -N 65536 -J size=8 -E lazy_itable_init=0";
        run(Command::new("mkfs.ext4")
            .args(options.split(' '))
            .arg(self.image()));
    }

    /// Mounts the disk with options that disable flushes that would hide a missing fsync.
    fn mount(&self) {
        let options = ["-t", "ext4", "-o", "loop,noauto_da_alloc,commit=300"];
        run(Command::new("mount")
            .args(options)
            .arg(self.image())
            .arg(self.root()));
    }

    /// Unmounts the disk, retrying on failure. A child process being spawned by another thread briefly inherits this
    /// process's open files.
    fn unmount(&self) {
        wait::retry_blocking(TIMEOUT, || {
            match output(Command::new("umount").arg(self.root())) {
                unmounted if unmounted.status.success() => Ok(()),
                failed => Err(format!("cannot unmount: {failed:?}")),
            }
        });
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(self.root()).output();
    }
}

fn output(command: &mut Command) -> Output {
    let output = command.output();
    output.unwrap_or_else(|error| panic!("cannot run {command:?}: {error}"))
}

/// Runs a command that must succeed, and returns its stdout.
pub(crate) fn run(command: &mut Command) -> String {
    let output = output(command);
    assert!(output.status.success(), "{command:?} failed: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

pub(crate) async fn power_failure_loses_only_unsynced_writes() {
    let disk = Disk::new();
    let [old, new] = ["old", "new"].map(|name| disk.root().join(name));
    tokio::fs::write(&old, "synced").await.expect("a write");
    rustix::fs::syncfs(disk.open_root()).expect("a sync");
    let file = File::options().append(true).open(&old);
    std::io::Write::write_all(&mut file.expect("the file"), b", unsynced").expect("a write");
    fs::write(&new, "unsynced").expect("a write");
    disk.lose_power();
    assert_eq!(fs::read_to_string(&old).expect("the synced file"), "synced");
    assert!(!new.exists());
}

pub(crate) async fn hung_disk_blocks_writes_until_it_recovers() {
    let disk = Disk::new();
    let hang = disk.hang();
    let mut write = std::pin::pin!(tokio::fs::write(disk.root().join("file"), "data"));
    let early = tokio::time::timeout(Duration::from_millis(200), &mut write).await;
    assert!(early.is_err(), "the write ended with {early:?}");
    drop(hang);
    write.await.expect("the write should finish");
}

pub(crate) async fn full_disk_rejects_writes_until_it_is_freed() {
    let disk = Disk::new();
    let write = || fs::write(disk.root().join("file"), [1; 8192]);
    disk.fill();
    let error = write().expect_err("the disk should be full");
    assert_eq!(error.kind(), std::io::ErrorKind::StorageFull);
    disk.free();
    // The kernel may release the blocks of a removed file after the removal has returned.
    until("free space", TIMEOUT, || write().is_ok()).await;
}
