"""Random Redis commands about a few keys. Most are valid, and some are wrong or beyond what Lockstead stores."""

import hashlib

from tests.clients.redis.random_lua import Lua

KEYS = ["a", "b", "lock:c", "{d}é"]
FIELDS = ["f", "uuid:1"]
DATABASES = [0, 1]
VALUES = ["x", "x", "y", "1", "", "100% \r\n", b"\xff\x00", "a longer value"]
PATTERNS = ["*", "*", "a", "?", "lock:*", "[a-b]", "[^a]*", "*:?", "\\a", "{d}??", "db1/*", ""]
CHANNELS = ["redisson_lock__channel:{a}", "redisson_lock__channel:{b}", "redisson_lock__channel:{d}é"]
SPRING_PATTERN = "lock-channel:*"
# No key expires during a round, and the TTLs are far enough apart to tell which one a key has.
TTLS_SECONDS = [1_000, 2_000, 3_000, 80_000]
WRONG_INTEGERS = ["", "x", "1.5", "1e3", " 1", "9223372036854775807", "-9223372036854775808", "9223372036854775808"]

# These fail before their first write or not at all, so a transaction can have them. They take a key, a value or a
# field, and a TTL.
LOCK_SCRIPTS = [
    "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0",
    "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('pexpire', KEYS[1], ARGV[2]) end return 0",
    "return redis.call('set', KEYS[1], ARGV[1], 'nx', 'px', ARGV[2]) or redis.call('pttl', KEYS[1])",
    """if redis.call('exists', KEYS[1]) == 1 and redis.call('hexists', KEYS[1], ARGV[1]) == 0 then return false end
    local count = redis.call('hincrby', KEYS[1], ARGV[1], 1) redis.call('pexpire', KEYS[1], ARGV[2]) return count""",
    """if redis.call('hexists', KEYS[1], ARGV[1]) == 0 then return nil end
    if redis.call('hincrby', KEYS[1], ARGV[1], -1) > 0 then return 0 end return redis.call('del', KEYS[1])""",
]
# Numbers as the arguments of commands, and the integers of replies in calculations.
NUMBER_SCRIPTS = [
    "redis.call('set', KEYS[1], N, 'ex', 1000) return redis.call('get', KEYS[1])",
    "redis.call('psetex', KEYS[1], 2000 * 1000, L) return redis.call('get', KEYS[1]) + N",
    "return redis.call('set', KEYS[1], S, 'px', 1e6 + math.floor(math.min(1000, math.max(0, N))) * 500)",
    "return redis.call('pexpire', KEYS[1], 3e6 + math.min(1, math.max(0, N)))",
    """redis.call('del', KEYS[1]) local n = redis.call('hincrby', KEYS[1], 'f', math.floor(L))
    redis.call('expire', KEYS[1], 4000 / 2) return {n, tostring(n), tostring(n * n), n / 2 .. ''}""",
    "return tostring(redis.call('exists', KEYS[1]) * N) .. redis.call('exists', KEYS[1]) / 1",
]

WEIGHTS = {
    "SET": 12, "SETNX": 2, "SETEX": 2, "PSETEX": 2, "GET": 3, "GETRANGE": 3, "MGET": 2, "MSET": 2, "MSETNX": 2,
    "EXISTS": 2, "DEL": 4, "UNLINK": 2, "TTL": 2, "PTTL": 2, "EXPIRE": 3, "PEXPIRE": 3,
    "HSET": 4, "HINCRBY": 4, "HGET": 2, "HEXISTS": 2, "HDEL": 3,
}  # fmt: skip
OTHER_WEIGHTS = {
    "ECHO": 1, "PING": 1, "TIME": 1, "SELECT": 3, "PUBLISH": 1, "KEYS": 2, "SCAN": 2, "FLUSHDB": 1, "FLUSHALL": 1,
    "EVAL": 10, "EVALSHA": 3, "SCRIPT": 4, "unsupported": 1,
}  # fmt: skip
UNSUPPORTED = [["INCR", "a"], ["LPUSH", "a", "x"], ["PERSIST", "a"], ["GETDEL", "a"], ["RENAME", "a", "b"], ["NO"]]


class Word(str):
    """An argument that Lockstead is documented to take for another one. Redis gets that other one."""

    def __new__(cls, text, meaning, difference):
        word = super().__new__(cls, text)
        word.meaning, word.difference = meaning, difference
        return word


class Commands:
    def __init__(self, dice):
        self.dice, self.lua = dice, Lua(dice)

    def any(self):
        return self.among(WEIGHTS | OTHER_WEIGHTS)

    def about_keys(self):
        return self.among(WEIGHTS)

    def among(self, weights):
        [name] = self.dice.choices(list(weights), weights.values())
        if name == "unsupported":
            return self.dice.choice(UNSUPPORTED)
        words = [self.dice.choice([name, name.lower()]), *self.arguments(name)]
        if self.seldom() and name not in ("EVAL", "EVALSHA", "SCRIPT"):
            return self.dice.choice([words[: max(1, len(words) - 1)], [*words, "a"]])
        return words

    def arguments(self, name):
        dice, choice = self.dice, self.dice.choice
        # The first key is mostly a string, and the last is mostly a hash.
        [key] = dice.choices(KEYS, [1, 1, 3, 9] if name.startswith("H") else [6, 4, 2, 1])
        value, field = choice(VALUES), choice([*FIELDS, FIELDS[0], FIELDS[0]])
        match name:
            case "SET":
                return [key, value, *self.set_options()]
            case "SETNX":
                return [key, value]
            case "SETEX" | "PSETEX":
                return [key, self.ttl(name), value]
            case "GET" | "TTL" | "PTTL":
                return [key]
            case "GETRANGE":
                return [key, *(self.integer([0, 0, 1, 3, 100, -1, -1, -2, -100]) for _ in range(2))]
            case "MGET" | "EXISTS" | "DEL" | "UNLINK":
                return self.keys()
            case "MSET" | "MSETNX":
                return [word for key in self.keys() for word in (key, choice(VALUES))]
            case "EXPIRE" | "PEXPIRE":
                return [key, self.ttl(name), *([choice(["NX", "XX"])] if self.seldom() else [])]
            case "HSET":
                count = choice(["x", "007", "+1", "-0", "1.0"]) if self.seldom() else choice([0, 1, 2, -1, 2**63 - 1])
                return [key, field, count, *([choice(FIELDS), 1] if self.seldom() else [])]
            case "HINCRBY":
                return [key, field, self.integer([1, 1, -1, 0, 5])]
            case "HGET" | "HEXISTS":
                return [key, field]
            case "HDEL":
                return [key, *dice.choices(FIELDS, k=choice([1, 1, 2]))]
            case "ECHO":
                return [value]
            case "PING":
                return choice([[], [value]])
            case "SELECT":
                return [choice([16, -1, "x"]) if self.seldom() else choice(DATABASES)]
            case "PUBLISH":
                return [choice([*CHANNELS, "news"]), 0]
            case "KEYS":
                return [choice(PATTERNS)]
            case "SCAN":
                count = Word(choice(["1", "10"]), 1_000, "SCAN ignores COUNT")
                options = [["MATCH", choice(PATTERNS)], ["COUNT", count], ["TYPE", choice(["string", "hash", "set"])]]
                return [0, *(word for option in dice.sample(options, dice.randint(0, 3)) for word in option)]
            case "FLUSHDB" | "FLUSHALL":
                return choice([[], [], ["ASYNC"], ["sync"]])
            case "TIME":
                return []
        return self.script_arguments(name, [1, key, choice(["x", field]), choice(TTLS_SECONDS) * 1_000])

    def script_arguments(self, name, rest):
        script = self.dice.choice(LOCK_SCRIPTS)
        # EVAL never gets this text. A refused EVAL would leave it in the cache of Lockstead alone.
        loaded = f"{self.dice.choice(LOCK_SCRIPTS[2:4])} -- loaded"
        sha = hashlib.sha1(loaded.encode()).hexdigest()
        match name:
            case "EVAL":
                return [script, self.dice.choice([-1, 4, "x"]), *rest[1:]] if self.seldom() else [script, *rest]
            case "EVALSHA":
                return [self.dice.choice([sha, sha.upper()]), *rest]
        return self.dice.choice([*[["LOAD", loaded]] * 4, ["EXISTS", sha, "0" * 40], ["EXISTS", sha], ["FLUSH"]])

    def set_options(self):
        unit = self.dice.choice(["EX", "PX", "px"])
        options = [[unit, self.ttl(unit.upper())]] if self.dice.random() < 0.85 else []
        options += self.dice.choice([[], [], [["NX"]], [["nx"]], [["XX"]]])
        if self.seldom():
            options.append(self.dice.choice([["GET"], ["KEEPTTL"], ["NX"], ["XX"], ["EX", 1_000], ["NO"]]))
        self.dice.shuffle(options)
        return [word for option in options for word in option]

    def ttl(self, name):
        unit = 1_000 if name.startswith("P") else 1
        if self.seldom():
            return self.dice.choice([0, -1, 90_000 * unit])
        return self.integer([seconds * unit for seconds in TTLS_SECONDS])

    def integer(self, usual):
        number = self.dice.choice(usual)
        if not self.seldom():
            return number
        if number > 0 and self.dice.random() < 0.3:
            return Word(self.dice.choice("+0") + str(number), number, "a plus sign or leading zeros")
        return self.dice.choice(WRONG_INTEGERS)

    def keys(self):
        return self.dice.choices(KEYS, k=self.dice.randint(1, 3))

    def seldom(self):
        return self.dice.random() < 0.04

    def calculation(self):
        if self.dice.random() < 0.2:
            source = self.lua.script(self.dice.choice(NUMBER_SCRIPTS))
        else:
            source = self.lua.calculation()
        return ["EVAL", source, 1, self.dice.choice(KEYS), *self.lua.arguments()]

    def script(self):
        """A script that calls some commands and returns their replies. It may fail after a write."""
        dice, lines = self.dice, ["local replies = {}"]
        for _ in range(dice.randint(1, 4)):
            words = ["select", dice.choice(DATABASES)] if dice.random() < 0.15 else self.about_keys()
            if self.seldom():
                words = self.among({"ECHO": 1, "PING": 1, "PUBLISH": 1, "KEYS": 1, "unsupported": 1})[:3]
                words = ["keys", "a"] if words[0].lower() == "keys" else words
            call = f"redis.{dice.choice(['call', 'pcall'])}({', '.join(map(self.in_lua, words))})"
            lines.append(f"local reply = {call}")
            lines.append(dice.choice(["table.insert(replies, reply)"] * 3 + ["replies[#replies + 1] = type(reply)"]))
        endings = ["return reply", "error('no')", "return redis.error_reply('MINE no')", "return reply == false"]
        lines.append(dice.choice(endings) if dice.random() < 0.3 else "return replies")
        keys = KEYS[:-1] if self.seldom() else KEYS
        return ["EVAL", "\n".join(lines), len(keys), *keys]

    def in_lua(self, word):
        if isinstance(word, Word):
            word = word.meaning
        if word in KEYS[:-1]:
            return f"KEYS[{KEYS.index(word) + 1}]"
        if isinstance(word, int) and self.dice.random() < 0.5:
            return str(word)
        data = word if isinstance(word, bytes) else str(word).encode()
        return "'" + "".join(chr(byte) if 32 <= byte < 127 else f"\\{byte:03}" for byte in data) + "'"

    def subscription(self):
        name = self.dice.choice(["SUBSCRIBE", "SUBSCRIBE", "UNSUBSCRIBE", "PSUBSCRIBE", "PUNSUBSCRIBE", "PING", "GET"])
        match name:
            case "SUBSCRIBE":
                return [name, *self.dice.choices(CHANNELS, k=self.dice.randint(1, 2))]
            case "UNSUBSCRIBE":
                return [name, *self.dice.choices(CHANNELS, k=self.dice.randint(0, 2))]
            case "PSUBSCRIBE":
                return [name, SPRING_PATTERN]
            case "PUNSUBSCRIBE":
                return self.dice.choice([[name], [name, SPRING_PATTERN]])
        return [name, "a"] if name == "GET" else [name]
