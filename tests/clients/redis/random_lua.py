"""Random Lua 5.1 source, aimed at the places where Lua 5.4 differs: numbers, and their conversion to and from strings.

Lockstead rewrites a script before it runs it. So the source also has comments and strings that look like code.
"""

import re

# None is zero. Lua 5.1 folds constants, and mixes up a folded -0 with the constant 0.
SMALL = ["1", "2", "3", "7", "10", "255", "1000", "30000", "0x10", "0xff", "1e3", "2E2", "3.", "010"]
FRACTIONS = ["0.5", ".25", "0.1", "1.5", "2.5", "3.0", "1e-3", "1e-7", "3.14159265358979", "1234.5678"]
LARGE = ["2147483648", "4294967297", "1700000000123", "99999999999999", "100000000000000", "123456789012345678"]
LARGE += ["9007199254740992", "9007199254740993", "9223372036854775807", "18446744073709551616", "1e15", "1e100"]
NUMERIC_STRINGS = ["0", "1", "2", "-1", "7", "10", "3.0", "2.5", "-0.5", "1e2", "0x10", " 5 ", "007", "30000"]
NUMERIC_STRINGS += ["1700000000123", "9007199254740993", "9223372036854775807", "-9223372036854775808"]
STRINGS = ["''", "'abc'", '"a..b"', "'1 -- 2'", r"'it\'s 5'", r'"\49\0502"', r"'a\\'", r"'1\n2'", "'...'", "'--[['"]
STRINGS += ["[[12]]", "[[\n3 .. 4]]", "[==[5]]6]==]", "[[ ' ]]", "'12abc'", "'1e'", "'Lock'"]
COMMENTS = [
    "-- 1 .. 2\n",
    "--[[ 3 % 0 ]]",
    "--[==[ ]] 4 ]==]",
    "-- it's\n",
    '--[[\n" 5]]',
    "--[ 6\n",
    "--\n",
    "--..\r\n",
]

# In a template, N is a number, L a literal number, I an index, D a numeric string, S any string, and B a boolean.
PLACEHOLDER = re.compile(r"\b[NLIDSB]\b")
NUMBERS = [
    *(f"({left} {operator} {right})" for operator in "+-*/%" for left, right in ("NN", "NL", "LN", "DL", "DD")),
    "(N ^ 2)", "(2 ^ N)", "(- N)", "(- D)", "(a + b * c1 - a % 7)", "(a-b/c1)",
    "math.floor(N)", "math.ceil(N)", "math.floor(D)", "math.ceil(D)", "math.floor(N / 1000)",
    "math.min(N, N)", "math.max(N, N)", "math.max(N, L, N)", "math.max(D, D)", "math.min(D, N)",
    "tonumber(N)", "tonumber(D)", "(tonumber(S) or a)", "(tonumber(D, 16) or a)", "tonumber(tostring(L))",
    "string.len(S)", "string.len(N)", "#(S)", "(S):len()", "#{N, N}", "(#ARGV * N)", "(#KEYS / 2)",
    "(B and N or N)", "first(N, N)", "({N, N})[4 / 2]", "({x1 = N}).x1", "(function(...) return ... end)(N)",
]  # fmt: skip
TEXTS = [
    "tostring(N)", "tostring(N)", "tostring(L)", "tostring(B)", "(N .. '')", "(S .. N)", "(N .. N)", "(L .. S)",
    "(S .. S .. N)", "(a..b)", "(1 ..a)", "('n'..#ARGV)", "(N + 1 .. S)", "type(N)",
    "string.sub(S, I)", "string.sub(S, I, I)", "string.sub(N, I, I)", "(S):sub(I, I)", "string.sub(S, N)",
    "string.upper(S)", "string.lower(N)", "first(S)",
]  # fmt: skip
BOOLEANS = [
    *(f"(N {operator} {right})" for operator in ("==", "~=", "<", "<=", ">", ">=") for right in "NL"),
    "(S == S)", "(D < D)", "(N == D)", "(tostring(N) == D)", "(not B)", "(tonumber(S) == nil)", "(a + 1 == a)",
]  # fmt: skip
INDEXES = ["0", "1", "2", "3", "-1", "-2", "100", "1.5", "2.7", "-1.5", "'2'", "4 / 2"]

# Whole scripts: the conversion of results, errors, loops, and functions that Lockstead lacks.
SCRIPTS = [
    "return true", "return false", "return nil", "", "return {}", "return {N, nil, N}", "return {B, {N, {S}}}",
    "return N, N", "return {ok = S}", "return {err = 'MINE ' .. N}", "return {N, {err = 'MINE no'}, {ok = 'FINE'}}",
    "return redis.status_reply('FINE')", "return redis.error_reply('MINE no')", "return redis.error_reply('no')",
    "error('no')", "error({err = 'MINE no'})", "return assert(B, 'no')", "return #{...}", "return {unpack(ARGV)}",
    "return {unpack({N, N, N}, 2)}", "return N < D", "return N + S", "return N .. nil", "return N +",
    "local s = '' for i = 1, 3 do s = s .. i / 2 .. i end return s",
    "local s = '' for i = 1, 2, 0.5 do s = s .. i .. ',' end return s",
    "local s = '' for i = '1', #ARGV do s = s .. ARGV[i] end return s",
    "local s = '' for i, v in ipairs({N, N}) do s = s .. i * N .. v end return s",
    "local t = {} for k in pairs({S}) do t[k] = tostring(k * N) end return t",
    "local t = {} table.insert(t, N) table.insert(t, 1, S) table.insert(t, #t / 2, N) return t",
    "local t = {} t[1] = 'x' t[1.0] = 'y' t['1'] = 'z' return {t[2 / 2], #t}",
    r"return '\x41\u{42}'", r"return '\q'", "return undefined", "return math.tointeger(1)", "return math.huge > N",
    "return string.format('%d', 3)", "return cjson.encode({1})", "return select('#', N)", "return pcall(error)",
    "return math.abs(N)", "return table.concat({N, N}, ',')", "return #redis.call('time')",
    "return redis.call('time')[1] + 0 > 1e9", "return redis.call()", "return redis.pcall('get', {})",
]  # fmt: skip


class Lua:
    def __init__(self, dice):
        self.dice = dice

    def arguments(self):
        """The two values of ARGV that the expressions use."""
        return self.dice.choices(NUMERIC_STRINGS, k=2)

    def script(self, body):
        """Fills in a template, and defines the names that its expressions use."""
        operator = self.dice.choice("+-*/%")
        start = f"local a, b, c1 = L, -L, L {operator} L local function first(...) return ({{...}})[1] end "
        return self.fill(start + body, depth=self.dice.choice([0, 1, 1, 2, 2, 3])) + self.dice.choice(["", " -- 1"])

    def calculation(self):
        if self.dice.random() < 0.25:
            return self.script(self.dice.choice(SCRIPTS))
        results = self.dice.choices(["N", "tostring(N)", "S", "B"], [1, 3, 3, 1], k=self.dice.randint(1, 5))
        return self.script(f"return {{{', '.join(results)}}}")

    def fill(self, template, depth):
        return PLACEHOLDER.sub(lambda found: self.comment() + self.expression(found[0], depth), template)

    def comment(self):
        return f" {self.dice.choice(COMMENTS)} " if self.dice.random() < 0.04 else ""

    def expression(self, kind, depth):
        choice = self.dice.choice
        match kind:
            case "L":
                return choice(choice([SMALL, SMALL, FRACTIONS, LARGE]))
            case "D":
                return choice(["ARGV[1]", "ARGV[2]", f"'{choice(NUMERIC_STRINGS)}'"])
            case "I":
                return choice(INDEXES)
            case "N" if depth <= 0:
                return choice(["a", "b", "c1"])
            case "S" if depth <= 0:
                return choice([choice(STRINGS), self.expression("D", 0)])
            case "B" if depth < 0:
                return choice(["true", "false"])
        template = choice({"N": NUMBERS, "S": TEXTS, "B": BOOLEANS}[kind])
        return self.fill(template, depth - self.dice.randint(1, 2))
