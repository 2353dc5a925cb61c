//! The state of an aggregate call that has an entry for each element.
//!
//! The call's *growth* says which values it keeps as elements: the `First`, `Last` or `Greatest` up to a limit, or each
//! distinct one, in the order of arrival (`Set`), with its count (`Counts`), or only to count them (`Distinct`).
//!
//! A state starts *inline*, as an array or a map in its group's entry. The first update that finds it too large moves
//! its elements out, and leaves a struct in its place. Both forms are stored formats.
//!
//! | Growth | An entry's key | Its value |
//! |---|---|---|
//! | `First`, `Last` | The position | The position, and the element |
//! | `Set` | The element | The position |
//! | `Distinct`, `Counts`, `Greatest` | The element | The count |
//!
//! A key is canonical, so the value also has the element if that has other bytes, as -0.0 does.

use highwater_serdes::Data as _;
use highwater_sql_expr::value::{self, compare, is_null, weight};
use highwater_sql_expr::{Growth, Value};
use highwater_streams_engine::{CollectionId, Elements, Error, ErrorKind, Result};

use super::Row;

/// The memory of a list, set or histogram that is loaded as a whole. Usually its sink's record is full long before.
const COLLECTED_BYTES_MAX: i64 = 64 << 20;

/// The keys and values of a collection's entries.
pub(crate) type Entries = Vec<(Vec<u8>, Vec<u8>)>;

pub(super) struct Collection {
    pub id: CollectionId,
    /// The number of elements. Only `First`, `Last` and `Greatest` count equal ones repeatedly.
    pub len: i64,
    /// The changes so far, which is the next position. A pull query detects a concurrent commit by it.
    changes: i64,
    /// For `Greatest`: NULL, or a bound that a value must exceed to have an effect.
    floor: Value,
    /// For `First`, `Set` and `Counts`: the memory of its elements. It is stored in the place of `floor`.
    bytes: i64,
    growth: Growth,
    limit: i64,
}

impl Collection {
    pub fn create((growth, limit): (Growth, i64), store: &mut dyn Elements) -> Result<Self> {
        Ok(Self { id: store.create()?, len: 0, changes: 0, floor: Value::Null, bytes: 0, growth, limit })
    }

    /// `None` for an inline state.
    pub fn of_state(state: &Value, (growth, limit): (Growth, i64)) -> Option<Self> {
        let Value::Struct(fields) = state else { return None };
        let [Value::Int64(id), Value::Int64(len), Value::Int64(changes), floor] = &fields[..] else { return None };
        let bytes = value::integer(floor).unwrap_or(0);
        Some(Self { id: CollectionId(*id), len: *len, changes: *changes, floor: floor.clone(), bytes, growth, limit })
    }

    pub fn into_state(self) -> Value {
        self.check();
        let last = if self.is_measured() { Value::Int64(self.bytes) } else { self.floor };
        Value::Struct(vec![Value::Int64(self.id.0), Value::Int64(self.len), Value::Int64(self.changes), last])
    }

    /// Adds an element `count` times, or with -1 takes it out. Only `Distinct` and `Counts` take more than 1.
    pub fn add(&mut self, element: &Value, count: i64, store: &mut dyn Elements) -> Result<()> {
        let len_before = self.len;
        match self.growth {
            Growth::Distinct | Growth::Counts => self.add_to_count(element, count, store)?,
            Growth::First if count < 0 => self.remove_last_equal(element, store)?,
            Growth::First | Growth::Set if self.len == self.limit => {}
            Growth::Set => self.add_if_new(element, store)?,
            Growth::First | Growth::Last => self.append(element, store)?,
            Growth::Greatest { is_distinct } => self.add_if_great(element, is_distinct, store)?,
        }
        if !self.is_measured() {
            return Ok(());
        }

        // The elements that an earlier release has added were not measured.
        self.bytes = (self.bytes + (self.len - len_before) * weight(element) as i64).max(0);
        if self.bytes > COLLECTED_BYTES_MAX {
            let limit = COLLECTED_BYTES_MAX >> 20;
            return Err(Error::record(format!("a group has collected more than {limit} MiB; use smaller groups")));
        }
        Ok(())
    }

    pub fn entries(&self, store: &dyn Elements) -> Result<Entries> {
        match self.growth {
            // This skips the deletions of displaced elements, which the store still has for a while.
            Growth::Last => store.scan(self.id, &self.oldest_position().to_be_bytes()),
            Growth::Distinct | Growth::Counts | Growth::Set | Growth::First | Growth::Greatest { .. } => {
                store.scan(self.id, &[])
            }
        }
    }

    /// The elements and their counts, in the order of the inline state.
    pub fn elements(&self, entries: &Entries) -> Result<Vec<(Value, i64)>> {
        let mut elements = entries.iter().map(|(key, value)| decode(key, value)).collect::<Result<Vec<_>>>()?;
        match self.growth {
            Growth::Distinct | Growth::Counts => elements.sort_by(|(one, _), (other, _)| compare(one, other)),
            Growth::Greatest { .. } => elements.sort_by(|(one, _), (other, _)| compare(other, one)),
            Growth::Set | Growth::First | Growth::Last => {
                elements.sort_by_key(|(_, position)| *position);
                for (_, count) in &mut elements {
                    *count = 1;
                }
            }
        }
        Ok(elements)
    }

    fn is_measured(&self) -> bool {
        matches!(self.growth, Growth::First | Growth::Set | Growth::Counts)
    }

    fn check(&self) {
        assert!((0..=self.limit).contains(&self.len), "a collection stays within its limit");
        assert!(self.len <= self.changes, "each element has come by a change");
    }

    fn add_to_count(&mut self, element: &Value, count: i64, store: &mut dyn Elements) -> Result<()> {
        let before = self.number_of(element, store)?.unwrap_or(0);
        if before == 0 && count < 0 {
            return Ok(());
        }

        let after = before + count;
        self.len += i64::from(after > 0) - i64::from(before > 0);
        self.set_number(element, (after > 0).then_some(after), store)
    }

    fn add_if_new(&mut self, element: &Value, store: &mut dyn Elements) -> Result<()> {
        if self.number_of(element, store)?.is_some() {
            return Ok(());
        }
        self.len += 1;
        self.set_number(element, Some(self.changes), store)
    }

    fn add_if_great(&mut self, element: &Value, is_distinct: bool, store: &mut dyn Elements) -> Result<()> {
        if !is_null(&self.floor) && compare(element, &self.floor).is_le() {
            return Ok(());
        }
        let count = self.number_of(element, store)?.unwrap_or(0);
        if count > 0 && is_distinct {
            return Ok(());
        }

        self.set_number(element, Some(count + 1), store)?;
        if self.len < self.limit {
            self.len += 1;
            return Ok(());
        }

        let (least, count) = self.elements(&self.entries(store)?)?.pop().expect("an element was just added");
        self.set_number(&least, (count > 1).then_some(count - 1), store)?;
        self.floor = least;
        Ok(())
    }

    fn append(&mut self, element: &Value, store: &mut dyn Elements) -> Result<()> {
        if self.len == self.limit {
            store.put(self.id, &self.oldest_position().to_be_bytes(), None)?;
            self.len -= 1;
        }

        let entry = Row(vec![Value::Int64(self.changes), element.clone()]);
        store.put(self.id, &self.changes.to_be_bytes(), Some(entry.to_bytes()))?;
        self.len += 1;
        self.changes += 1;
        Ok(())
    }

    /// Only a table takes rows out. It emits the whole list for each, so the scan adds no order of cost.
    fn remove_last_equal(&mut self, element: &Value, store: &mut dyn Elements) -> Result<()> {
        for (key, value) in self.entries(store)?.iter().rev() {
            if compare(&decode(key, value)?.0, element).is_eq() {
                self.len -= 1;
                self.changes += 1;
                return store.put(self.id, key, None);
            }
        }
        Ok(())
    }

    /// For `Last`, whose positions have no gaps.
    fn oldest_position(&self) -> i64 {
        self.changes - self.len
    }

    /// The count or the position of an element that is a key.
    fn number_of(&self, element: &Value, store: &dyn Elements) -> Result<Option<i64>> {
        let key = key_of(element);
        store.get(self.id, &key)?.map(|value| Ok(decode(&key, &value)?.1)).transpose()
    }

    fn set_number(&mut self, element: &Value, number: Option<i64>, store: &mut dyn Elements) -> Result<()> {
        let key = key_of(element);
        let entry = number.map(|number| {
            let mut bytes = Row(vec![Value::Int64(number)]).to_bytes();
            let start = bytes.len();
            value::encode(element, &mut bytes);
            if bytes[start..] == key {
                bytes.truncate(start);
            }
            bytes
        });

        self.changes += 1;
        store.put(self.id, &key, entry)
    }
}

fn key_of(element: &Value) -> Vec<u8> {
    let mut key = Vec::new();
    value::encode_key(element, &mut key);
    key
}

/// An entry's element, and its count or position.
fn decode(key: &[u8], value: &[u8]) -> Result<(Value, i64)> {
    let mut fields = Row::decode(value).unwrap_or_default().0.into_iter();
    let number = fields.next().as_ref().and_then(value::integer);
    let element = fields.next().or_else(|| Row::decode(key).ok()?.0.pop());
    element.zip(number).ok_or_else(|| Error::new(ErrorKind::State, "an element of an aggregate is malformed"))
}
