//! A table's definition at one moment, and what a change of it does to the rows.
//!
//! A *shape* is that definition as the catalog has it. A *relation* is the replication stream's description of a table,
//! whose columns have names but no numbers. An added column's *constant* is the default that PostgreSQL stores once for
//! all existing rows, in `attmissingval`.

use std::collections::BTreeMap;

use highwater_connect_api::Result;
use highwater_connect_capture::TableColumns;
use highwater_connect_net::postgres::quote;
use serde::{Deserialize, Serialize};

use crate::catalog::{ANCESTORS, has_identity, is_unsent, partition_tree};
use crate::connection::{Connection, malformed};
use crate::pgoutput::{Attribute, Relation, ReplicaIdentity};
use crate::rewrite::{self, Revision, Storage};
use crate::settings::Settings;

/// The longest constant of an added column that each record repeats.
const MISSING_LENGTH_MAX: usize = 256;
/// The OIDs of built-in types.
const INT8: u32 = 20;
const INT2: u32 = 21;
const INT4: u32 = 23;
const TEXT: u32 = 25;
const FLOAT4: u32 = 700;
const FLOAT8: u32 = 701;
const VARCHAR: u32 = 1043;
const NUMERIC: u32 = 1700;
const NUMERIC_ARRAY: u32 = 1231;
/// The types whose modifier is only an upper limit, each with its array: `varchar`, `varbit`, times and timestamps.
const LIMITED: [u32; 12] = [VARCHAR, 1015, 1562, 1563, 1083, 1183, 1266, 1270, 1114, 1115, 1184, 1185];

/// What the catalog has about a table. Columns are identified by their numbers, which a rename does not change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Shape {
    pub oid: u32,
    pub schema: String,
    pub name: String,
    pub columns: Vec<Column>,
    /// The highest number that a column has ever had.
    pub last_number: i16,
    pub primary_key: Vec<i16>,
    /// The columns of the replica identity, if it is an index.
    pub identity: Vec<i16>,
    pub is_identity_full: bool,
    pub has_identity: bool,
    pub is_key_deferrable: bool,
    /// The leaves of a partitioned table.
    pub partitions: Vec<Partition>,
    /// The qualified names of the tables that it is a partition of.
    #[serde(default)]
    pub ancestors: Vec<String>,
    /// `None` if it is unknown, as in the offsets of earlier versions.
    #[serde(default)]
    pub storage: Option<Storage>,
    /// By publication, the OID of the table's row in `pg_publication_rel`.
    #[serde(default)]
    pub listings: BTreeMap<String, u32>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Column {
    pub number: i16,
    pub name: String,
    pub type_oid: u32,
    pub modifier: i32,
    pub is_required: bool,
    /// Whether it is generated, and the stream lacks it.
    #[serde(rename = "is_generated")]
    pub is_unsent: bool,
    /// The OID of the expression that generates it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expression: Option<u32>,
    /// Whether adding it gives the existing rows a value.
    pub is_filled: bool,
    /// That value as an array of one item, if it is a short constant.
    pub missing: Option<String>,
    /// A hash of each label of its enum.
    pub labels: Vec<i32>,
    #[serde(default)]
    pub revision: Revision,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Partition {
    pub oid: u32,
    /// Its file node, which a truncation replaces.
    pub file: u32,
    /// The transactions that last changed it, its indexes and its TOAST table. A truncation changes them all.
    pub writers: Vec<u32>,
    /// Whether it may have had rows before it became a partition.
    pub is_filled: bool,
}

/// What is wrong with a table's key, as the predicate of a sentence, and the remedy.
pub type KeyProblem = (&'static str, &'static str);

impl Shape {
    /// The shapes of those of the tables that exist.
    pub async fn read(
        connection: &mut Connection,
        settings: &Settings,
        tables: impl IntoIterator<Item = u32>,
    ) -> Result<Vec<Self>> {
        let oids: Vec<_> = tables.into_iter().map(|oid| oid.to_string()).collect();
        let sql = format!(
            "SELECT {} FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = ANY ('{{{}}}')",
            Self::sql(&is_attached("l"), settings),
            oids.join(",")
        );
        connection.query(&sql).await?.iter().map(|row| serde_json::from_str(row.text(0)).map_err(malformed)).collect()
    }

    /// The shape of `pg_class c` in `pg_namespace n` as JSON. `is_filled` is a condition on its partition `pg_class l`.
    pub fn sql(is_filled: &str, settings: &Settings) -> String {
        let index = |condition: &str| {
            format!(
                "coalesce((SELECT (indkey::int2[])[0:indnkeyatts - 1] FROM pg_index \
                   WHERE indrelid = c.oid AND {condition} LIMIT 1), '{{}}')"
            )
        };
        format!(
            "json_build_object('oid', c.oid::int8, 'schema', n.nspname, 'name', c.relname, 'last_number', c.relnatts, \
               'primary_key', {}, 'identity', {}, 'is_identity_full', c.relreplident = 'f', 'has_identity', {}, \
               'is_key_deferrable', \
                 EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary AND NOT indimmediate), \
               'columns', ARRAY(SELECT json_build_object('number', attnum, 'name', attname, \
                   'type_oid', atttypid::int8, 'modifier', atttypmod, 'is_required', attnotnull, \
                   'is_generated', {is_unsent}, 'revision', {revision}, \
                   'expression', (SELECT d.oid::int8 FROM pg_attrdef d \
                     WHERE adrelid = c.oid AND adnum = a.attnum AND a.attgenerated <> ''), \
                   'is_filled', atthasmissing OR atthasdef OR attnotnull OR typdefault IS NOT NULL \
                     OR EXISTS (SELECT FROM {tree} JOIN pg_attribute part ON part.attrelid = relid \
                       WHERE c.relkind = 'p' AND part.attname = a.attname AND part.atthasmissing), \
                   'missing', CASE WHEN length(attmissingval::text) <= {MISSING_LENGTH_MAX} THEN attmissingval::text END, \
                   'labels', ARRAY(SELECT hashtext(e.oid || ':' || enumlabel) FROM pg_enum e \
                     WHERE enumtypid IN (t.oid, typelem, typbasetype) ORDER BY 1)) \
                 FROM pg_attribute a JOIN pg_type t ON t.oid = atttypid \
                 WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum), \
               'ancestors', {ANCESTORS}, 'storage', {storage}, \
               'listings', (SELECT coalesce(json_object_agg(pub.pubname, r.oid::int8), '{{}}') \
                 FROM pg_publication_rel r JOIN pg_publication pub ON pub.oid = prpubid WHERE prrelid = c.oid), \
               'partitions', ARRAY(SELECT {} \
                 FROM {tree} JOIN pg_class l ON l.oid = relid \
                 WHERE c.relkind = 'p' AND isleaf ORDER BY l.oid))",
            index("indisprimary"),
            index("indimmediate AND CASE c.relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END"),
            has_identity(settings),
            Partition::sql(is_filled),
            is_unsent = is_unsent("a", settings),
            revision = Revision::SQL,
            storage = Storage::SQL,
            tree = partition_tree("c.oid"),
        )
    }

    /// `SCHEMA.TABLE`.
    pub fn qualified_name(&self) -> String {
        format!("{}.{}", self.schema, self.name)
    }

    pub fn column(&self, number: i16) -> Option<&Column> {
        self.columns.iter().find(|column| column.number == number)
    }

    /// The columns that identify a row in every change.
    pub fn key(&self) -> &[i16] {
        if self.identity.is_empty() { &self.primary_key } else { &self.identity }
    }

    /// The names of the generated columns.
    pub fn generated(&self) -> Vec<&str> {
        self.columns.iter().filter(|column| column.expression.is_some()).map(|column| column.name.as_str()).collect()
    }

    /// The names of its columns, for a survey of namesakes.
    pub fn column_names(&self) -> TableColumns<'_> {
        let all: Vec<_> = self.streamed().map(|column| column.name.as_str()).collect();
        let key = self.primary_key.iter().chain(&self.identity).filter_map(|number| self.column(*number));
        TableColumns {
            table: self.qualified_name(),
            ancestors: &self.ancestors,
            published: all.clone(),
            key: key.map(|column| column.name.as_str()).collect(),
            generated: self.generated(),
            all,
        }
    }

    /// Why changes cannot be sent with the table's primary key.
    pub fn key_problem(&self) -> Option<KeyProblem> {
        let is_unsent = |number: &i16| self.column(*number).is_some_and(|column| column.is_unsent);
        if self.key().iter().any(is_unsent) {
            let remedy = "On PostgreSQL 18, set the publication's publish_generated_columns to stored. On an earlier \
                          one, set its REPLICA IDENTITY to FULL, and name other columns in message.key.columns.";
            return Some(("has a generated column in its key, which PostgreSQL does not send", remedy));
        }
        if self.is_key_deferrable && !self.has_identity {
            let remedy = "Set its REPLICA IDENTITY to FULL.";
            return Some(("has a deferrable primary key, so PostgreSQL does not send its updates and deletes", remedy));
        }
        if !self.primary_key.iter().all(|number| self.key().contains(number)) {
            let remedy =
                "Set its REPLICA IDENTITY to DEFAULT or FULL, or name that index's columns in message.key.columns.";
            return Some(("identifies deleted rows by an index that is not its primary key", remedy));
        }
        None
    }

    /// What gives a table a replica identity with which its updates are published.
    pub fn identity_remedy(&self) -> String {
        let alter = format!("ALTER TABLE {}.{} REPLICA IDENTITY", quote(&self.schema), quote(&self.name));
        let scope = if self.partitions.is_empty() { "" } else { ", and the same for each partition" };
        let has_key = !self.primary_key.is_empty() && !self.is_key_deferrable;
        if has_key {
            format!("Run `{alter} DEFAULT`{scope}.")
        } else if self.columns.iter().any(|column| column.is_unsent) {
            format!("Add a primary key that is not deferrable, and run `{alter} DEFAULT`{scope}.")
        } else {
            format!("Add a primary key. Or run `{alter} FULL`{scope}, and add the table to repair.exclude.list.")
        }
    }

    /// The table as the stream would describe it, with the columns that `is_published` accepts.
    pub fn relation(&self, is_published: impl Fn(&String) -> bool) -> Relation {
        let attribute = |column: &Column| Attribute {
            name: column.name.clone(),
            type_oid: column.type_oid,
            modifier: column.modifier,
            is_identity: self.is_identity_full || self.identity.contains(&column.number),
        };
        let identity = match (self.is_identity_full, self.key() == self.primary_key) {
            (true, _) => ReplicaIdentity::Full,
            (false, true) => ReplicaIdentity::Default,
            (false, false) => ReplicaIdentity::Index,
        };
        let columns = self.streamed().filter(|column| is_published(&column.name)).map(attribute).collect();
        Relation { oid: self.oid, schema: self.schema.clone(), name: self.name.clone(), identity, columns }
    }

    /// Finds the shape that `relation` describes, and the number of each of its columns. The relation is no older than
    /// `known` and no newer than `current`.
    pub fn resolve<'a>(
        relation: &Relation,
        known: Option<&'a Self>,
        current: Option<&'a Self>,
    ) -> Option<(&'a Self, Vec<i16>)> {
        let width = relation.columns.len();
        let candidates = || known.into_iter().chain(current);
        let by_name = |shape: &'a Self| Some((shape, shape.numbers_by_name(relation)?));
        let by_position = || {
            let (known, current) = known.zip(current)?;
            let has_same_positions = !known.loses_columns(current) && width >= known.streamed().count();
            let numbers: Vec<_> = current.streamed().map(|column| column.number).take(width).collect();
            (has_same_positions && numbers.len() == width).then_some((known, numbers))
        };

        // A publication's column list makes the relation narrower than its table.
        let whole = candidates().filter(|shape| shape.streamed().count() == width).find_map(by_name);
        whole.or_else(by_position).or_else(|| candidates().find_map(by_name))
    }

    /// Keeps the constants of added columns, which the catalog drops when it rewrites a table. A constant does not
    /// outlast a conversion, since it need not be a value of the new type.
    ///
    /// Also keeps the listings that were removed although the table can be published, to notice their successors.
    pub fn inherit(&mut self, earlier: &Self) {
        for column in self.columns.iter_mut().filter(|column| column.missing.is_none()) {
            let unconverted = earlier.column(column.number).filter(|old| old.widens_to(column));
            column.missing = unconverted.and_then(|old| old.missing.clone());
        }

        if self.has_identity {
            for (publication, oid) in &earlier.listings {
                self.listings.entry(publication.clone()).or_insert(*oid);
            }
        }
    }

    /// Whether the records of both shapes have the same topic, key and columns.
    pub fn has_records_of(&self, other: &Self) -> bool {
        let number = |column: &Column| column.number;
        self.relation(|_| true) == other.relation(|_| true)
            && self.primary_key == other.primary_key
            && self.streamed().map(number).eq(other.streamed().map(number))
    }

    /// Whether a column is dropped on the way to `next`, even one that neither shape has.
    pub fn loses_columns(&self, next: &Self) -> bool {
        let numbers = self.columns.iter().map(|column| column.number);
        numbers.chain(self.last_number + 1..=next.last_number).any(|number| next.column(number).is_none())
    }

    /// How the migration to `next` changes rows without logging them, if it does.
    pub fn unlogged_change(&self, next: &Self, is_captured: impl Fn(&Column) -> bool) -> Option<String> {
        if self.qualified_name() != next.qualified_name() {
            return Some(format!("it was renamed from {}", self.qualified_name()));
        }

        for column in next.streamed().filter(|column| is_captured(column)) {
            let change = match self.column(column.number) {
                None if column.is_filled => "was added with a default",
                Some(old) if old.is_unsent => "was generated and not sent before",
                Some(old) if column.expression.is_some_and(|oid| old.expression != Some(oid)) => "has a new expression",
                Some(old) if !old.widens_to(column) => "was converted to another type",
                Some(old) if !old.labels.iter().all(|label| column.labels.contains(label)) => "has a renamed label",
                _ => continue,
            };
            return Some(format!("its column {} {change}", column.name));
        }
        None
    }

    /// The column whose values a rewrite on the way to `next` may have changed, as a reason for a snapshot.
    pub fn recomputation(&self, next: &Self, is_captured: impl Fn(&Column) -> bool) -> Option<String> {
        let column =
            next.streamed().find(|column| is_captured(column) && rewrite::is_recomputed(self, next, column))?;
        Some(format!("it was rewritten, and its column {} may have new values", column.name))
    }

    /// Whether the table was removed from a publication and added again on the way to `next`.
    pub fn is_relisted(&self, next: &Self) -> bool {
        self.listings.iter().any(|(publication, old)| next.listings.get(publication).is_some_and(|new| new != old))
    }

    /// What has happened to a partition on the way to `next`. `is_explained` says whether its new file is expected.
    pub fn partition_change(
        &self,
        next: &Self,
        is_explained: impl Fn(&Partition, &Partition) -> bool,
    ) -> Option<&'static str> {
        for old in &self.partitions {
            let Some(new) = next.partition(old.oid) else { return Some("detached or dropped") };
            if old.file != new.file && !is_explained(old, new) {
                return Some("truncated or rewritten");
            }
        }
        next.partitions.iter().any(|new| new.is_filled && self.partition(new.oid).is_none()).then_some("attached")
    }

    fn partition(&self, oid: u32) -> Option<&Partition> {
        let index = self.partitions.binary_search_by_key(&oid, |partition| partition.oid).ok()?;
        self.partitions.get(index)
    }

    /// The columns that PostgreSQL sends.
    pub fn streamed(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| !column.is_unsent)
    }

    fn numbers_by_name(&self, relation: &Relation) -> Option<Vec<i16>> {
        let mut rest = self.columns.iter();
        let number = |attribute: &Attribute| Some(rest.find(|column| column.name == attribute.name)?.number);
        relation.columns.iter().map(number).collect()
    }
}

impl Partition {
    /// The partition `pg_class l` as JSON.
    pub fn sql(is_filled: &str) -> String {
        format!(
            "json_build_object('oid', l.oid::int8, 'file', l.relfilenode::int8, \
               'writers', ARRAY(SELECT DISTINCT w.xmin::text::int8 FROM pg_class w WHERE w.oid = ANY \
                 (ARRAY(SELECT indexrelid FROM pg_index WHERE indrelid = l.oid) || l.oid || l.reltoastrelid)), \
               'is_filled', {is_filled})"
        )
    }
}

impl Column {
    /// Whether every value keeps its meaning in the type of `next`.
    fn widens_to(&self, next: &Self) -> bool {
        let is_same_type = self.type_oid == next.type_oid;
        match (self.type_oid, next.type_oid) {
            _ if is_same_type && self.modifier == next.modifier => true,
            (INT2, INT4 | INT8) | (INT4, INT8) | (FLOAT4, FLOAT8) | (VARCHAR, TEXT) => true,
            (INT2 | INT4 | INT8, NUMERIC) => scale(next.modifier) >= 0,
            (NUMERIC | NUMERIC_ARRAY, _) if is_same_type => scale(next.modifier) >= scale(self.modifier),
            (TEXT, VARCHAR) => next.modifier < 0,
            // No limit is -1, and so the largest as an unsigned number.
            (oid, _) if is_same_type && LIMITED.contains(&oid) => {
                next.modifier.cast_unsigned() >= self.modifier.cast_unsigned()
            }
            _ => false,
        }
    }
}

/// A condition on a row of `pg_class`: it became a partition after the transaction that created it.
pub fn is_attached(table: &str) -> String {
    format!(
        "EXISTS (SELECT FROM pg_inherits i JOIN pg_type y ON y.oid = {table}.reltype \
           WHERE inhrelid = {table}.oid AND NOT i.xmin = y.xmin)"
    )
}

/// The digits after the point that a `numeric` keeps. Its modifier has them in 11 bits with a sign.
pub fn scale(modifier: i32) -> i32 {
    if modifier < 4 { i32::MAX } else { (((modifier - 4) & 0x7ff) ^ 0x400) - 0x400 }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// A table with a column for each letter, in which `-` is a dropped one.
    pub fn shape(names: &str) -> Shape {
        let live = (1..).zip(names.chars()).filter(|(_, name)| *name != '-');
        let columns = live.map(|(number, name)| Column { number, name: name.into(), ..Column::default() }).collect();
        Shape {
            schema: "public".to_owned(),
            name: "t".to_owned(),
            columns,
            last_number: names.len() as i16,
            has_identity: true,
            ..Shape::default()
        }
    }

    #[test]
    fn columns_are_identified_between_two_shapes() {
        for (known, streamed, current, expected) in [
            ("ab", "ab", "ax", Some(vec![1, 2])),
            ("ab", "ba", "ba", Some(vec![1, 2])),
            ("ab", "axc", "aycd", Some(vec![1, 2, 3])),
            ("abc", "ab", "a-b", Some(vec![1, 3])),
            ("abc", "ac", "abc", Some(vec![1, 3])),
            ("ab", "ax", "a-y", None),
        ] {
            let relation = shape(streamed).relation(|_| true);
            let shapes = [known, current].map(shape);
            let found = Shape::resolve(&relation, Some(&shapes[0]), Some(&shapes[1]));
            assert_eq!(found.map(|(_, numbers)| numbers), expected, "{known} {streamed} {current}");
        }
    }

    /// Seed 130 of `connect-migrations`: the sink failed on `ADD COLUMN f boolean DEFAULT '-32768'`.
    #[test]
    fn the_constant_of_an_added_column_outlasts_a_widening_but_no_conversion() {
        const BOOLEAN: u32 = 16;
        let mut added = shape("a");
        added.columns[0].type_oid = INT2;
        added.columns[0].missing = Some("{-32768}".to_owned());

        for (type_oid, is_kept) in [(INT2, true), (INT8, true), (BOOLEAN, false)] {
            let mut rewritten = shape("a");
            rewritten.columns[0].type_oid = type_oid;
            rewritten.inherit(&added);
            assert_eq!(rewritten.columns[0].missing.is_some(), is_kept, "{type_oid}");
        }
    }

    #[test]
    fn only_a_wider_type_keeps_all_values() {
        let numeric = |precision: i32, scale: i32| (NUMERIC, (precision << 16 | scale) + 4);
        for pair in [
            [(INT4, -1), numeric(12, 2)],
            [numeric(6, 2), numeric(10, 4)],
            [numeric(6, 2), (NUMERIC, -1)],
            [(VARCHAR, 14), (VARCHAR, -1)],
            [(FLOAT4, -1), (FLOAT8, -1)],
        ] {
            let [narrow, wide] = pair.map(|(type_oid, modifier)| Column { type_oid, modifier, ..Column::default() });
            assert!(narrow.widens_to(&wide) && !wide.widens_to(&narrow), "{pair:?}");
        }
    }
}
