//! `exec --file` beside git, other users and full disks, which take its guard file away.

use std::fs;

use tempfile::TempDir;

use crate::cli::job_end::Line;
use crate::cli::jobs::must_have_namespaces;
use crate::cli::run::{Ran, script};
use crate::cli::terms::must_contain;

const PRINT_FENCE: &str = "LOCKSTEAD_FENCE=7 lockstead exec --file d/x -- sh -c 'echo ${LOCKSTEAD_FENCE-none}'";

/// Runs a script in a new folder that has the directory `d`. After `$PLAIN`, the modes of files apply to root too.
fn run(lines: &str) -> Ran {
    let home = TempDir::new().unwrap();
    let plain = "PLAIN=env; test $UID != 0 || PLAIN='setpriv --bounding-set=-all env'";
    script(home.path(), "127.0.0.1:1", &format!("{plain}; trap 'chmod u+w d' EXIT; mkdir d; {lines}"))
}

#[test]
fn a_free_lock_is_granted_without_a_fencing_token_if_none_can_be_stored() {
    for (spoil, cause) in [
        ("chmod 444 d/.x.guard", "Permission denied"),
        ("chmod 0 d/.x.guard", "Permission denied"),
        ("rm d/.x.guard; chmod 555 d", "Permission denied"),
        ("ln -sf elsewhere d/.x.guard", "it is a symlink"),
        ("rm d/.x.guard; mkfifo d/.x.guard", "no regular file"),
        ("echo notes >d/.x.guard", "has other contents"),
        ("echo fence=00009007199254740991 >d/.x.guard", "no higher fence"),
    ] {
        let ran = run(&format!(
            "old=$({PRINT_FENCE}); {spoil}; $PLAIN {PRINT_FENCE}
            $PLAIN lockstead exec --file d/x -- flock -n -E 9 d/x true; echo $?
            $PLAIN lockstead exec --file d/x -- lockstead check --file d/x $old; echo $?
            $PLAIN flock d/x lockstead exec --file d/x --wait 600ms -- true; echo $?"
        ));
        assert_eq!(ran.stdout, "none\n9\n76\n75\n", "{spoil}: {ran:?}");
        must_contain(&ran.stderr, &["no fencing token", ".x.guard", cause]);
    }
}

#[test]
fn a_guard_that_is_only_read_still_excludes_and_without_one_the_file_is_all() {
    let exec = "$PLAIN lockstead exec --file d/x --";
    let read_only = "touch d/.x.guard; chmod 444 d/.x.guard";
    run(&format!("{read_only}; flock d/.x.guard {exec} true")).must_exit(75);
    run(&format!("{read_only}; {exec} sh -c 'rm d/x; lockstead exec --file d/x -- true'")).must_exit(75);
    run(&format!("mkdir d/.x.guard; {exec} sh -c 'rm d/x; sleep 600'")).must_exit(76);
}

#[test]
#[cfg(not(posix_form))]
fn a_hold_without_a_fencing_token_is_shown_and_seen_by_a_nested_exec() {
    let exec = "mkdir d/.x.guard d/.y.guard; lockstead exec --file d/x --label owner_id=a7 --";
    must_contain(&run(&format!("{exec} lockstead get --file d/x")).must_exit(0).stdout, &["(a7)", "fence 0"]);
    run(&format!("{exec} lockstead exec --file d/x --wait 1m -- true")).must_exit(2);
    run(&format!("{exec} flock d/y lockstead exec --file d/y -- true")).must_exit(75);
}

#[test]
fn a_holder_that_cannot_replace_the_metadata_is_not_taken_for_the_one_before() {
    let first = "lockstead exec --file d/x --label owner_id=earlier -- true; chmod 555 d";
    let shown = run(&format!("{first}; $PLAIN lockstead exec --file d/x -- lockstead get --file d/x")).must_exit(0);
    assert!(shown.stdout.contains("held by") && !shown.stdout.contains("earlier"), "{shown:?}");
}

#[test]
fn a_merged_guard_goes_on_above_both_sides() {
    let [low, high] = ["fence=00008000000000000001", "fence=00008000000000000005"];
    for contents in [
        format!(r"<<<<<<< HEAD\n{low}\n||||||| base\n=======\n{high}\n>>>>>>> other\n"),
        format!(r"\xef\xbb\xbf{high}\r\n{low}\r\n"),
        high.to_owned(),
    ] {
        let ran = run(&format!("printf '{contents}' >d/.x.guard; {PRINT_FENCE}; cat d/.x.guard"));
        assert_eq!(ran.stdout + &ran.stderr, "8000000000000006\nfence=00008000000000000006\n", "{contents}");
    }
}

#[test]
#[ignore = "needs root or user namespaces"]
fn a_full_or_read_only_disk_refuses_no_free_lock() {
    must_have_namespaces();
    for (options, spoil) in
        [("size=8k", "cat /dev/zero >d/full"), ("nr_inodes=2", "true"), ("size=8k", "mount -o remount,ro,bind d")]
    {
        let lines = format!("mount -t tmpfs -o {options} none d && touch d/x; {spoil}; {PRINT_FENCE}");
        assert_eq!(run(&format!("unshare -rm sh <<'END'\n{lines}\nEND")).must_exit(0).only_line(), "none");
    }
}

#[test]
#[ignore = "needs root or user namespaces"]
fn a_holder_in_a_container_has_not_ended() {
    must_have_namespaces();
    let home = TempDir::new().unwrap();
    let file = format!("--file {}/x", home.path().display());
    let start = |line: &str| Line::start("127.0.0.1:1", line);
    let mut job = start(&format!("unshare -rpf --mount-proc lockstead exec {file} -- sh -c 'echo; read a'"));
    job.prints();
    must_contain(&start(&format!("lockstead get {file}")).end().1, &["held by pid 1 ("]);
    assert_eq!(start(&format!("lockstead exec {file} --quiet -- true")).rest_of_stderr(), "");
}

#[test]
fn the_first_run_in_a_work_tree_names_the_lines_that_hide_its_files() {
    let exec = "lockstead exec --file 'd/#a [1]' -- true";
    let ran = run(&format!(
        "git init -q; {exec} 2>&1 | grep -o '`[^`]*`' | tr -d '`' >.git/info/exclude
        {exec}; git status --short; git clean -qfx d/.; mkdir -p d; {exec}; lockstead exec --file .git/x -- true"
    ));
    assert_eq!(ran.stdout + &ran.stderr, "");
    let said = run("git init -q; touch Makefile; lockstead exec --file Makefile -- true").must_exit(0).stderr;
    assert!(said.ends_with(".gitignore: `Makefile.meta.json` `.Makefile.*`\n"), "{said}");
    must_contain(&run("git init -q; lockstead exec a --endpoints file://$PWD/locks -- true").stderr, &["`locks/`"]);
}

#[test]
fn waiters_do_not_start_beside_a_holder_whose_files_were_cleaned_away() {
    let home = TempDir::new().unwrap();
    let path = home.path().display();
    let start = |rest: &str| Line::start("127.0.0.1:1", &format!("lockstead exec --file {path}/x {rest}"));
    let mut holder = start(r#"--ttl 1h --grace 5m -- sh -c 'trap "" TERM; echo; read a'"#);
    holder.prints();
    let [mut patient, mut brief] = ["5m", "5s"].map(|wait| start(&format!("--wait {wait} -- test -e {path}/ended")));
    for waiter in [&mut patient, &mut brief] {
        waiter.says("waiting for");
    }
    for name in ["x", ".x.guard"] {
        fs::remove_file(home.path().join(name)).unwrap();
    }
    holder.says("was removed");
    patient.says("until that holder has ended");
    assert_eq!(brief.exit_code(), Some(75));
    fs::write(home.path().join("ended"), "").unwrap();
    holder.go_on();
    assert_eq!([holder.exit_code(), patient.exit_code()], [Some(76), Some(0)]);
}

#[test]
fn a_path_behind_the_option_gets_a_hint_and_creates_nothing() {
    let ran = run("lockstead exec d/build --file x.lock -- make; echo $?; ls -A d");
    assert_eq!(ran.stdout, "127\n");
    must_contain(&ran.stderr, &["--file takes no value"]);
    assert_eq!(run("lockstead exec d/x --file echo -- a").must_exit(0).only_line(), "-- a");
}

#[test]
fn an_empty_variable_and_few_descriptors_refuse_no_lock() {
    run("LOCKSTEAD_ENDPOINTS= lockstead exec --file d/x -- true").must_exit(0);
    run("LOCKSTEAD_ENDPOINTS= lockstead exec x true --file").must_exit(2);
    run("ulimit -n 256; cd d; trap - EXIT
        $(seq -f 'flock -o %g' 64) lockstead exec --file --any-of $(seq -s, 64) --wait 1s -- true")
    .must_exit(75);
}
