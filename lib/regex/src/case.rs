//! Matching in any case. Each class is widened here, since Java folds only ASCII by default and the library never does.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};

use crate::Result;
use crate::class::{range, set_of};
use crate::scanner::Scanner;

/// No character above this has case.
const LAST_CASED: char = '\u{1EFFF}';
/// Java treats these as forms of `i`, and RE2 does not.
const TURKISH: [char; 2] = ['İ', 'ı'];

/// For each character that has case, all its forms.
static FORMS: LazyLock<BTreeMap<char, Vec<char>>> = LazyLock::new(|| {
    let mut by_folded = BTreeMap::<char, Vec<char>>::new();
    for character in ('A'..=LAST_CASED).filter(|character| folded(*character) != *character) {
        let folded = folded(character);
        by_folded.entry(folded).or_insert_with(|| vec![folded]).push(character);
    }
    by_folded.values().flat_map(|forms| forms.iter().map(|form| (*form, forms.clone()))).collect()
});

impl Scanner<'_> {
    /// What a single character matches under the current flags.
    pub fn fold_character(&mut self, character: char) -> Result<ClassUnicode> {
        self.fold(range(character, character), true)
    }

    /// What a range of characters matches under the current flags.
    pub fn fold_range(&mut self, set: ClassUnicode) -> Result<ClassUnicode> {
        let takes_all_forms = !self.is_java();
        self.fold(set, takes_all_forms)
    }

    fn fold(&mut self, mut set: ClassUnicode, takes_all_forms: bool) -> Result<ClassUnicode> {
        if !self.flags.ignores_case {
            return Ok(set);
        }

        let mut added = Vec::new();
        for members in set.iter() {
            if self.flags.has_unicode_case {
                added.extend(self.unicode_forms(members, takes_all_forms));
            } else {
                let ascii = members.start()..=members.end().min('z');
                added.extend(ascii.flat_map(|member| [member.to_ascii_lowercase(), member.to_ascii_uppercase()]));
            }
        }
        self.charge(added.len())?;
        set.union(&set_of(&added));
        Ok(set)
    }

    fn unicode_forms(&self, members: &ClassUnicodeRange, takes_all_forms: bool) -> Vec<char> {
        let mut found = Vec::new();
        for (member, forms) in FORMS.range(members.start()..=members.end()) {
            // In a range, Java looks for the upper and the folded form of the text's character.
            let is_form = |form: &&char| takes_all_forms || [upper(**form), folded(**form)].contains(member);
            let is_known = |form: &&char| self.is_java() || !(TURKISH.contains(form) || TURKISH.contains(member));
            found.extend(forms.iter().filter(is_form).filter(is_known));
        }
        found
    }
}

/// `Character.toUpperCase`, which leaves a character alone if its upper case has several.
fn upper(character: char) -> char {
    let mut upper = character.to_uppercase();
    if upper.len() == 1 { upper.next().unwrap_or(character) } else { character }
}

fn folded(character: char) -> char {
    upper(character).to_lowercase().next().unwrap_or(character)
}
