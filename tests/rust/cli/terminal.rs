//! `lockstead exec` in a terminal, under a shell with job control.

use std::io::{Read, Write};
use std::process::{Child, ChildStdin, Stdio};
use std::sync::{Arc, Mutex};

use lockstead_chaos::process::isolated;

use crate::harness::api::Api;
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::Cluster;
use crate::harness::gather::client;
use crate::harness::node::LOCKSTEAD;

/// What is typed before it is shown may get lost.
const PROMPT: &str = "bash-";

/// A shell in a terminal of its own.
struct Shell {
    script: Child,
    keys: ChildStdin,
    screen: Arc<Mutex<String>>,
    seen: usize,
}

impl Shell {
    fn open(api: Api) -> Self {
        let mut script = isolated("env");
        script.args([
            "--default-signal=HUP,INT,QUIT",
            "script",
            "--quiet",
            "--flush",
            "--command",
            "bash --norc --noprofile -i",
            "/dev/null",
        ]);
        script.env("LOCKSTEAD_ENDPOINTS", api.address.to_string()).env_remove("PS1").env("TERM", "dumb");
        let mut script = script.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let (keys, mut output) = (script.stdin.take().unwrap(), script.stdout.take().unwrap());
        let screen = Arc::new(Mutex::new(String::new()));
        let shown = Arc::clone(&screen);
        client(move || {
            let mut bytes = [0; 1_024];
            while let Ok(count @ 1..) = output.read(&mut bytes) {
                shown.lock().unwrap().push_str(&String::from_utf8_lossy(&bytes[..count]));
            }
        });
        let mut shell = Self { script, keys, screen, seen: 0 };
        shell.shows(PROMPT);
        shell
    }

    fn types(&mut self, keys: &str) {
        self.keys.write_all(keys.as_bytes()).unwrap();
        self.keys.flush().unwrap();
    }

    /// Waits for a text after the last one that was waited for.
    #[track_caller]
    fn shows(&mut self, text: &str) {
        let at = eventually(&format!("{text:?} in {:?}", self.screen), secs(10), || {
            self.screen.lock().unwrap()[self.seen..].find(text)
        });
        self.seen += at + text.len();
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        let _gone = (self.script.kill(), self.script.wait());
    }
}

#[test]
fn a_command_has_the_terminal_and_can_be_stopped_and_continued() {
    let cluster = Cluster::start(1);
    let mut shell = Shell::open(cluster.api(1));
    shell.types(&format!("{LOCKSTEAD} exec L -- sh -c 'echo be''gun; exec cat'\n"));
    shell.shows("begun\r\n");
    // What is typed is shown by the terminal, then by the command.
    shell.types("one\n");
    shell.shows("one\r\none\r\n");
    shell.types("\u{1a}");
    shell.shows("Stopped");
    shell.shows(PROMPT);
    shell.types("fg\n");
    shell.shows("exec L");
    shell.types("two\n");
    shell.shows("two\r\ntwo\r\n");
    shell.types("\u{4}");
    shell.shows(PROMPT);
    shell.types("echo code=$?\n");
    shell.shows("code=0");
    shell.types(&format!("{LOCKSTEAD} exec L -- sh -c 'echo be''gun; exec sleep 600'\n"));
    shell.shows("begun\r\n");
    shell.types("\u{3}");
    shell.shows(PROMPT);
    shell.types("echo code=$?\n");
    shell.shows("code=130");
    cluster.api(1).get("L").unwrap().must_be(404, "not_held");
    // As without exec, a loop ends with the command.
    shell.types(&format!(
        "for i in 1 2; do {LOCKSTEAD} exec L -- sh -c 'echo ro''und; exec sleep 600'; done; echo do''ne\n"
    ));
    shell.shows("round\r\n");
    shell.types("\u{3}");
    shell.shows(PROMPT);
    shell.types("echo af''ter\n");
    shell.shows("after");
    assert!(!shell.screen.lock().unwrap().contains("done\r\n"));
}

#[test]
fn a_job_that_catches_ctrl_c_is_not_done() {
    let cluster = Cluster::start(1);
    let mut shell = Shell::open(cluster.api(1));
    let job = "sh -c 'trap \"exit 0\" INT; echo be''gun; while :; do sleep 1; done'";
    shell.types(&format!("{LOCKSTEAD} exec L --keep 1h -- {LOCKSTEAD} exec M --keep 1h -- {job}\n"));
    shell.shows("begun\r\n");
    shell.types("\u{3}");
    shell.shows(PROMPT);
    for name in ["L", "M"] {
        cluster.api(1).get(name).unwrap().must_be(404, "not_held");
    }
}

#[test]
fn a_job_that_has_read_from_the_terminal_gets_one_ctrl_c_and_is_not_done() {
    let cluster = Cluster::start(1);
    let mut shell = Shell::open(cluster.api(1));
    let job = r#"perl -le '$SIG{INT} = sub { print "got ", ++$n }; print uc <STDIN>; 1 until sysread STDIN, $_, 9; print "n=$n"'"#;
    shell.types(&format!("{LOCKSTEAD} exec L --keep 1h -- {job}\nasked\n"));
    shell.shows("ASKED");
    shell.types("\u{3}");
    shell.shows("got 1");
    shell.types("\n");
    shell.shows("n=1\r\n");
    shell.shows(PROMPT);
    cluster.api(1).get("L").unwrap().must_be(404, "not_held");
}

/// As `exec … | less` needs it.
#[test]
fn in_a_pipeline_the_others_have_the_terminal_until_the_command_asks_for_it() {
    let cluster = Cluster::start(1);
    let mut shell = Shell::open(cluster.api(1));
    shell.types(&format!(
        "{LOCKSTEAD} exec L -- echo left | sh -c 'read a; echo as''ks; read b </dev/tty; echo \"$a+$b\"'\n"
    ));
    shell.shows("asks\r\n");
    shell.types("right\n");
    shell.shows("left+right");
    shell.shows(PROMPT);
    shell.types(&format!("{LOCKSTEAD} exec L -- sh -c 'echo as''ks >&2; read a </dev/tty; echo \"<$a>\"' | cat\n"));
    shell.shows("asks\r\n");
    shell.types("typed\n");
    shell.shows("<typed>");
    shell.shows(PROMPT);
    let pager = "sh -c 'read a; read b </dev/tty; echo \"$a+$b\"'";
    shell.types(&format!("{LOCKSTEAD} exec L -- sh -c 'echo as''ks >&2; read a; exec yes $a' | {pager}\n"));
    shell.shows("asks\r\n");
    shell.types("password\nquit\n");
    shell.shows("password+quit");
}

/// As `top` does at Ctrl-Z.
#[test]
#[cfg(not(posix_form))]
fn a_command_that_stops_itself_gives_the_prompt_back() {
    let cluster = Cluster::start(1);
    let mut shell = Shell::open(cluster.api(1));
    shell.types(&format!("{LOCKSTEAD} exec L -- sh -c 'kill -STOP $$; echo re''sumed'\n"));
    shell.shows("Stopped");
    shell.shows(PROMPT);
    shell.types("fg\n");
    shell.shows("resumed");
}
