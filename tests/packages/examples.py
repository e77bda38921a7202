"""Programs made of the examples in the clients' READMEs."""

import re
import textwrap

# What the examples call, and say by this that they did.
DID = "did report", "did deploy", "did save"
GO = """package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"lockstead"
)

var client, _ = lockstead.New("")

const account = 7

// Some examples go on from the one before.
var (
	err    error
	inTurn = lockstead.Options{Wait: time.Minute}
)

func work(context.Context, *lockstead.Lock) error { return nil }

var export, read, write, transfer = work, work, work, work

func did(what string) error {
	fmt.Println("did", what)
	return nil
}
func makeReport(context.Context) error        { return did("report") }
func deploy(context.Context) error            { return did("deploy") }
func save(context.Context, int, uint64) error { return did("save") }

func main() {
	for _, example := range examples {
		if err := example(context.Background()); err != nil {
			log.Fatal(err)
		}
	}
}

var examples = []func(context.Context) error{
"""
NODE = """
const did = (what) => () => console.log("did", what);
const [makeReport, writeReport, deploy] = [did("report"), did("other report"), did("deploy")];
const [runExport, read, write, transfer] = Array(4).fill(() => {});
const account = { id: 7, balance: 100 };
const db = { query: async () => ({ rowCount: 1, did: console.log("did save") }) };
"""
PHP = """<?php
require 'vendor/autoload.php';
function makeReport() { echo 'did report'; }
function deploy() { echo 'did deploy'; }
function save() { echo 'did save'; }
function bill() {}
function sendNewsletter() { return true; }
function encode() {}
function readCatalog() {}
function writeCatalog() {}
function transfer() {}
[$account, $customers] = [7, [1, 2]];
"""
PYTHON = """
def make_report(): print("did report")
def deploy(): print("did deploy")
def save(account, fence): print("did save")
async def write_report(fence): pass
export = read_config = write_config = transfer = lambda *_: None
account = 7
"""
RUBY = """
def self.gem(*) = nil # That line is for the Gemfile.
def make_report = puts('did report')
def deploy = puts('did deploy')
def save(*) = puts('did save')
def account = 7
def send_newsletter(_) = true
%i[lead encode video read_catalog write_catalog transfer].each { |name| define_method(name) { |*| nil } }
"""
# Code that is compiled, and never runs.
NEVER = {
    "go": "if false {{\n{}}}\n".format,
    "js": "if (false) {{\n{}}}\n".format,
    "php": "if (false) {{\n{}}}\n".format,
    "python": lambda block: "if False:\n" + textwrap.indent(block, "    "),
    "ruby": "if false\n{}end\n".format,
}
# Rust has no README of its own.
RUST = """
fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = lockstead_client::blocking::Client::connect(&std::env::var("LOCKSTEAD_ENDPOINTS")?)?;
    let guard = client.lock("packages/rust").acquire()?;
    println!("holds the lock with fence {}", guard.fence());
    Ok(guard.release()?)
}
"""


def program(readme, tag):
    """The source of a program that runs all blocks of code with this tag. A watch never ends, so it is only compiled."""
    blocks = re.findall(rf"^```{tag}\n(.*?)^```", readme.read_text(), re.MULTILINE | re.DOTALL)
    blocks = [NEVER[tag](block) if re.search(r"\b[Ww]atch\(", block) else block for block in blocks]
    if tag == "go":
        functions = [f"func(ctx context.Context) error {{\n{body}return err\n}},\n" for body in blocks]
        return "".join([GO, *functions, "}\n"])
    return "\n".join([{"js": NODE, "php": PHP, "python": PYTHON, "ruby": RUBY}[tag], *blocks])
