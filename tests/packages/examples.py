"""Programs made of the examples in the clients' READMEs."""

import re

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
const account = { id: 7, balance: 100 };
const db = { query: async () => ({ rowCount: 1, did: console.log("did save") }) };
"""
PHP = """<?php
require 'vendor/autoload.php';
function makeReport() { echo 'did report'; }
function deploy() { echo 'did deploy'; }
function save() { echo 'did save'; }
function bill() {}
[$account, $customers] = [7, [1, 2]];
"""
PYTHON = """
def make_report(): print("did report")
def deploy(): print("did deploy")
def save(account, fence): print("did save")
async def write_report(fence): pass
account = 7
"""
RUBY = """
def self.gem(*) = nil # That line is for the Gemfile.
def make_report = puts('did report')
def deploy = puts('did deploy')
def save(*) = puts('did save')
def account = 7
def lead = nil
"""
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
    """The source of a program that runs all blocks of code with this tag."""
    blocks = re.findall(rf"^```{tag}\n(.*?)^```", readme.read_text(), re.MULTILINE | re.DOTALL)
    if tag == "go":
        functions = [f"func(ctx context.Context) error {{\n{body}return nil\n}},\n" for body in blocks]
        return "".join([GO, *functions, "}\n"])
    return "\n".join([{"js": NODE, "php": PHP, "python": PYTHON, "ruby": RUBY}[tag], *blocks])
