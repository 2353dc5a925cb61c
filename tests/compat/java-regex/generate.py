"""Random patterns of Java and RE2, with replacements and with texts that they are likely to match."""

import random
from dataclasses import dataclass

COMMON = "aaabbbcAB1_ -."
RARE = "kKsSiIzZ09$<>&[]^{}#,\\\t\n\n\r\x0b\x0c\x1c\x85\xa0\u2028éÉßµÿıİſ\u212aσςΣǅжЖ中٣²\u0301\u203f€😀"
ESCAPES = r"\d \D \w \W \s \S \t \n \r \f \a \. \- \< \> \& \[ \] \\ \$ \x41 \x{e9} \x{1F600} \v".split()
ESCAPES += r"\pL \PL \p{Lu} \p{Ll} \p{Nd} \p{P} \p{Mn} \p{Sc} \p{Z} \p{C} \Qa.\E \Q]^\E \Q\E \0141 \012".split()
NAMES = """
Lower Upper ASCII Alpha Digit Alnum Punct Graph Print Blank Cntrl XDigit Space IsAlphabetic IsLetter IsLowercase
IsUppercase IsTitlecase IsPunctuation IsControl IsWhite_Space IsDigit IsHex_Digit IsAssigned IsIdeographic IsWord
IsAlpha IsAlnum IsPunct IsGraph IsPrint IsBlank IsLower IsASCII IsL IsLu IsLatin IsGreek IsHan sc=Cyrillic script=Latn
gc=Lu Lt LC LD L1 all InGreek InBasicLatin InLatin-1Supplement InCombiningDiacriticalMarks InCJK_Unified_Ideographs
blk=Cyrillic InEmoticons javaLowerCase javaUpperCase javaWhitespace javaLetterOrDigit javaSpaceChar javaISOControl
javaDigit Greek alpha
""".split()
OWN_ESCAPES = {
    "java": r"\h \H \V \e \cJ \u00e9 \uD83D\uDE00 \0 \y".split(),
    "re2": r"\p{Greek} \p{^Latin} \P{^Lu} \p{Any} \141 \0 \1 \h \e".split()
    + "[[:alpha:]] [[:^upper:]] [[:word:][:punct:]]".split(),
}
ANCHORS = r"^ ^ $ $ \b \b \B \A \z \Z".split()
QUANTIFIERS = "* * * + + + ? ? ? {2} {1} {0} {0,1} {0,2} {1,2} {2,} {2,3}".split()
FLAGS = {"java": "i i i iu m m s d md x U iU -i u is-m".split(), "re2": "i i m s U -i is-m".split()}
OPENINGS = {"java": "( ( ( ( ( (?: (?: (?: (?<n> (?<m> (?= (?! (?<= (?<! (?>".split(), "re2": "( ( (?: (?P<n>".split()}
REPLACEMENTS = ["x", "", "<$0>", "$1", "[$1|$2]", "$10", "$01", "${n}", r"\$1\\", r"\n", "$", "\\", "${", "$x", "é$0$0"]


@dataclass
class Case:
    dialect: str
    pattern: str
    replacement: str
    texts: list[str]


class Generator:
    """Each method returns a part of a pattern, and a text that it may match."""

    def __init__(self, seed: str, dialect: str) -> None:
        self.random = random.Random(seed)
        self.dialect = dialect
        # Patterns over few characters test the structure, and the others test the classes.
        self.rarity = self.random.choice([0.0, 0.0, 0.1, 0.5])
        self.common = self.random.choice([COMMON, "aab"])
        self.has_group = False

    def case(self) -> Case:
        pattern, sample = self.alternatives(self.random.choice([1, 2, 2, 3]))
        if self.chance(0.3):
            pattern = f"(?{self.random.choice(FLAGS[self.dialect])}){pattern}"
        if self.chance(0.1):
            at = self.random.randrange(len(pattern) + 1)
            pattern = pattern[:at] + self.random.choice(["", *"()[]{}\\*+?|^-&, #"]) + pattern[at + self.chance(0.5) :]
        if self.dialect == "re2" and "i" in pattern:
            # RE2/J loops forever when it folds the case of a range that includes U+1C80.
            pattern = "".join(min(character, "ж") for character in pattern).replace("1F600", "436")

        sample = sample[:12]
        line_end = self.random.choice(["\n", "\r\n", "\r", "\n\n", "\x85", "\u2028"])
        texts = ["", sample, sample.swapcase(), sample + line_end, sample + line_end + sample]
        texts += [self.text(3) + sample + self.text(3), sample[:-1] + sample, self.text(6), self.text(10)]
        return Case(self.dialect, pattern, self.random.choice(REPLACEMENTS), texts)

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def character(self) -> str:
        return self.random.choice(RARE if self.chance(self.rarity) else self.common)

    def text(self, length_max: int) -> str:
        return "".join(self.character() for _ in range(self.random.randint(0, length_max)))

    def alternatives(self, depth: int) -> tuple[str, str]:
        parts = [self.sequence(depth) for _ in range(self.random.choice([1, 1, 1, 2, 2, 3]))]
        # RE2/J loses the flag i when it merges the starts of alternatives, as in `Bc|(?i:b)d`. A group prevents that.
        separator = "|()" if self.dialect == "re2" else "|"
        return separator.join(pattern for pattern, _ in parts), self.random.choice(parts)[1]

    def sequence(self, depth: int) -> tuple[str, str]:
        length = 0 if self.chance(0.04) else self.random.randint(1, 3)
        parts = [self.piece(depth) for _ in range(length)]
        return "".join(pattern for pattern, _ in parts), "".join(sample for _, sample in parts)

    def piece(self, depth: int) -> tuple[str, str]:
        if self.chance(0.08):
            return self.random.choice(ANCHORS), ""
        if self.chance(0.02):
            return f"(?{self.random.choice(FLAGS[self.dialect])})", ""

        pattern, sample = self.atom(depth)
        if self.chance(0.97 if pattern.startswith(("(?=", "(?!", "(?<=", "(?<!")) else 0.6):
            return pattern, sample
        greed = self.random.choice(["", "", "", "", "?", "+" if self.dialect == "java" else ""])
        return pattern + self.random.choice(QUANTIFIERS) + greed, sample * self.random.choice([0, 1, 2, 2, 3])

    def atom(self, depth: int) -> tuple[str, str]:
        if depth > 0 and self.chance(0.3):
            pattern, sample = self.alternatives(depth - 1)
            flagged = f"(?{self.random.choice(FLAGS[self.dialect])}:"
            opening = self.random.choice([*OPENINGS[self.dialect], flagged])
            self.has_group |= opening == "("
            return opening + pattern + ")", sample
        if self.dialect == "java" and self.has_group and self.chance(0.08):
            return self.random.choice([r"\1", r"\1", r"\2", r"\11", r"\k<n>"]), self.text(2)
        if self.dialect == "java" and self.chance(0.015):
            return r"\R", self.random.choice(["\r\n", "\n"])

        sample = self.character()
        pattern = self.random.choice([self.literal(sample)] * 5 + [".", self.escape(), self.bracketed(2)])
        return pattern, sample

    def literal(self, character: str) -> str:
        return "\\" + character if character in "\\$^.[{" else character

    def escape(self) -> str:
        if self.dialect == "java" and self.chance(self.rarity):
            return f"\\{self.random.choice('ppP')}{{{self.random.choice(NAMES)}}}"
        return self.random.choice(ESCAPES + OWN_ESCAPES[self.dialect] if self.rarity else ESCAPES[:6])

    def bracketed(self, depth: int) -> str:
        members = self.random.choice(["", "", "^"])
        for _ in range(self.random.randint(1, 4)):
            choices = [self.character(), self.character(), self.escape(), "-".join(sorted(self.character() + "b"))]
            if self.chance(0.3):
                nested = self.bracketed(depth - 1) if depth else "a"
                choices = ["-", "a&&a-c", nested, nested, "a-z&&" + nested, "a-z", "A-Z", "à-ÿ", "--", "~~"]
            members += self.random.choice(choices)
        return f"[{members}]"
