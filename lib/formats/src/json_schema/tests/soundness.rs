//! What is called compatible accepts every document of the old schema, as the `jsonschema` crate judges the texts.

use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};
use serde_json::{Value, json};

use super::{Graph, Schema, Validator};

const NAMES: [&str; 3] = ["a", "ab", "b"];
const PATTERNS: [&str; 3] = ["^a", "^b", "b$"];
const TYPES: [&str; 7] = ["null", "boolean", "integer", "number", "string", "array", "object"];

struct Generator {
    random: TestRng,
    /// Whether the draft is 2020-12 and not 7.
    modern: bool,
}

impl Generator {
    fn below(&mut self, end: usize) -> usize {
        self.random.next_u32() as usize % end
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    fn some<T, C: FromIterator<T>>(&mut self, least: usize, most: usize, make: impl Fn(&mut Self) -> T) -> C {
        (0..least + self.below(most - least + 1)).map(|_| make(self)).collect()
    }

    fn document(&mut self, depth: usize) -> Value {
        match self.below(if depth == 0 { 4 } else { 9 }) {
            0 => self.pick(&[json!(null), json!(true), json!(false)]),
            1 => self.pick(&[-1, 0, 1, 2, 3, 4]).into(),
            2 => self.pick(&[json!(0.5), json!(1.5), json!(1), json!(2)]),
            3 => self.pick(&["", "a", "ab", "b", "bcd"]).into(),
            4 | 5 => Value::Array(self.some(0, 3, |random| random.document(depth - 1))),
            _ => {
                Value::Object(self.some(0, 3, |random| {
                    (random.pick(&["a", "ab", "b", "ac", "c"]).into(), random.document(depth - 1))
                }))
            }
        }
    }

    fn schema(&mut self, depth: usize) -> Value {
        match self.below(12) {
            0 => self.pick(&[true, false]).into(),
            1 => json!({"$ref": self.pick(&["#", "#/definitions/shared"])}),
            2..=4 => json!({"type": self.pick(&TYPES)}),
            _ => self.keywords(depth),
        }
    }

    fn keywords(&mut self, depth: usize) -> Value {
        let groups: Vec<Value> = self.some(1, 3, |random| {
            if depth == 0 || random.below(3) == 0 { random.assertion() } else { random.applicator(depth - 1) }
        });
        groups.iter().flat_map(|group| group.as_object().unwrap().clone()).collect()
    }

    fn assertion(&mut self) -> Value {
        let counts = ["maxLength", "minLength", "maxItems", "minItems", "maxProperties", "minProperties"];
        match self.below(11) {
            0 => json!({"type": self.pick(&TYPES)}),
            1 => json!({"type": [self.pick(&TYPES[..3]), self.pick(&TYPES[3..])]}),
            2 => json!({"enum": [self.document(0), self.pick(&[json!({"a": 1}), json!([1]), json!("ac")])]}),
            3 => json!({"const": self.document(1)}),
            4 => json!({self.pick(&counts): self.below(3)}),
            5 | 6 => {
                let bounds = ["maximum", "minimum", "exclusiveMaximum", "exclusiveMinimum"];
                json!({self.pick(&bounds): self.pick(&[0.0, 0.5, 1.0, 2.0])})
            }
            7 => self.pick(&[json!({"multipleOf": 0.5}), json!({"multipleOf": 2}), json!({"uniqueItems": true})]),
            8 => json!({"pattern": self.pick(&PATTERNS)}),
            _ => json!({"required": [self.pick(&NAMES)]}),
        }
    }

    fn applicator(&mut self, depth: usize) -> Value {
        let one = self.schema(depth);
        let list: Vec<Value> = self.some(1, 3, |random| random.schema(depth));
        let named: Value = list.iter().map(|schema| (self.pick(&NAMES), schema.clone())).collect();
        let [tuple, rest, needs, implies] = match self.modern {
            true => ["prefixItems", "items", "dependentRequired", "dependentSchemas"],
            false => ["items", "additionalItems", "dependencies", "dependencies"],
        };
        match self.below(16) {
            0 | 1 => json!({"properties": named}),
            2 => json!({"type": "object", "properties": named, "required": [self.pick(&NAMES)]}),
            3 => json!({"properties": named, "additionalProperties": self.pick(&[json!(false), one])}),
            4 => json!({"patternProperties": {self.pick(&PATTERNS): one}}),
            5 => json!({self.pick(&["additionalProperties", "propertyNames", "unevaluatedProperties"]): one}),
            6 => json!({self.pick(&["items", "unevaluatedItems"]): one}),
            7 => json!({tuple: list, rest: self.pick(&[json!(false), json!(true), one])}),
            8 => json!({"contains": one, self.pick(&["minContains", "maxContains"]): self.below(3)}),
            9 => json!({needs: {self.pick(&NAMES): [self.pick(&NAMES)]}}),
            10 => json!({implies: named}),
            11 => json!({"not": one}),
            12 => json!({"if": one, self.pick(&["then", "else"]): list[0]}),
            _ => json!({self.pick(&["allOf", "anyOf", "oneOf"]): list}),
        }
    }

    /// Changes one place. The result may be no schema at all.
    fn mutate(&mut self, value: &mut Value) {
        match value {
            Value::Object(members) if !members.is_empty() => {
                let key = members.keys().nth(self.below(members.len())).unwrap().clone();
                match self.below(7) {
                    0 => drop(members.remove(&key)),
                    1 => members.extend(self.keywords(1).as_object().unwrap().clone()),
                    _ => self.mutate(&mut members[&key]),
                }
            }
            Value::Array(items) if !items.is_empty() => match (self.below(6), self.below(items.len())) {
                (0, position) => drop(items.remove(position)),
                (1, _) => items.push(self.schema(1)),
                (2, _) => items.reverse(),
                (_, position) => self.mutate(&mut items[position]),
            },
            Value::Number(_) => *value = self.below(4).into(),
            Value::String(text) if TYPES.contains(&text.as_str()) => *value = self.pick(&TYPES).into(),
            Value::String(_) => *value = self.pick(&[NAMES, PATTERNS].concat()).into(),
            _ => *value = self.schema(1),
        }
    }

    fn pair(&mut self) -> [Value; 2] {
        let mut old = self.keywords(2);
        old["definitions"] = json!({"shared": self.keywords(1)});
        let mut new = old.clone();
        while new == old || self.below(4) == 0 {
            self.mutate(&mut new);
        }
        let draft = if self.modern {
            "https://json-schema.org/draft/2020-12/schema"
        } else {
            "http://json-schema.org/draft-07/schema#"
        };
        old["$schema"] = draft.into();
        new["$schema"] = draft.into();
        if self.below(2) == 0 { [old, new] } else { [new, old] }
    }
}

/// If the pair of `seed` is valid: whether it is compatible, and how many documents the old schema accepted.
fn check(seed: u64) -> Option<(bool, usize)> {
    let random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
    let mut generator = Generator { random, modern: seed.is_multiple_of(2) };
    let [old, new] = generator.pair();
    let writer = Schema::parse(&old.to_string(), &[]).ok()?;
    let reader = Schema::parse(&new.to_string(), &[]).ok()?;
    let judge = |schema| jsonschema::options().offline().build(schema).ok();
    let old_judge = judge(&old)?;
    let new_judge = judge(&new)?;
    let compatible = reader.check_reads(&writer).is_empty();
    let ours = Validator::new(&writer.graph, Graph::ROOT).unwrap();
    let mut valid = 0;
    for _ in 0..if compatible { 150 } else { 20 } {
        let document = generator.document(2);
        let is_valid = old_judge.is_valid(&document);
        assert_eq!(ours.validate(&document).is_ok(), is_valid, "seed {seed}: {document} under {old}");
        assert!(!compatible || !is_valid || new_judge.is_valid(&document), "seed {seed}: {document}, {old}, {new}");
        valid += usize::from(is_valid);
    }
    Some((compatible, valid))
}

/// For more pairs, compile with `JSON_SCHEMA_SEEDS` set.
#[test]
fn a_compatible_reader_accepts_every_document_of_the_writer() {
    let seeds = option_env!("JSON_SCHEMA_SEEDS").map_or(400, |seeds| seeds.parse().unwrap());
    let pairs: Vec<(bool, usize)> = (0..seeds).filter_map(check).collect();
    let compatible = pairs.iter().filter(|(compatible, _)| *compatible).count();
    let exercised = pairs.iter().filter(|(compatible, valid)| *compatible && *valid >= 10).count();
    let counts = format!("{} valid pairs, {compatible} compatible, {exercised} with ten valid documents", pairs.len());
    assert!(pairs.len() as u64 * 2 > seeds, "{counts}");
    assert!(compatible * 5 > pairs.len() * 2 && compatible * 10 < pairs.len() * 9, "{counts}");
    assert!(exercised * 2 > compatible, "{counts}");
}
