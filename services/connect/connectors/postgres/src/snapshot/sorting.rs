//! How an index sorts its columns, for the keys whose index a comparison of rows such as `(a, b) > (1, 2)` cannot use.
//!
//! The index of a replica identity may have any directions, collations and operator classes. The operators of an
//! extension's type may be outside the search path, and a domain over an enum has none.

use serde::Deserialize;

/// The order of one column in a B-tree.
#[derive(Clone, Deserialize)]
pub struct Sorting {
    /// Whether the index has the default direction, collation and operator class.
    pub is_default: bool,
    /// The column's type without domains, whose constraints old rows need not meet.
    base_type: String,
    /// A COLLATE clause, or empty.
    collation: String,
    /// The qualified operators for less, equal and greater.
    operators: [String; 3],
    has_default_class: bool,
    is_descending: bool,
    has_nulls_first: bool,
}

/// The direction in which an index is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    Forward,
    Backward,
}

impl Sorting {
    /// That of `pg_attribute a` in `pg_index i`, as JSON. It is NULL unless that is a B-tree, and the user may name
    /// all its parts.
    pub const SQL: &str = "(WITH RECURSIVE bases AS (SELECT a.atttypid AS oid \
          UNION SELECT typbasetype FROM pg_type JOIN bases USING (oid)) \
        SELECT json_build_object( \
          'is_default', opcdefault AND i.indoption[place] = 0 AND i.indcollation[place] = a.attcollation, \
          'base_type', format_type(t.oid, -1), 'has_default_class', opcdefault, \
          'collation', concat(' COLLATE ' || collnamespace::regnamespace || '.' || quote_ident(collname)), \
          'operators', ARRAY(SELECT format('OPERATOR(%s.%s)', oprnamespace::regnamespace, oprname) \
            FROM pg_amop JOIN pg_operator o ON o.oid = amopopr WHERE amopfamily = opcfamily \
              AND amoplefttype = opcintype AND amoprighttype = opcintype AND amopstrategy IN (1, 3, 5) \
            ORDER BY amopstrategy), \
          'is_descending', i.indoption[place] & 1 <> 0, 'has_nulls_first', i.indoption[place] & 2 <> 0) \
        FROM array_position(i.indkey::int2[], a.attnum) place JOIN pg_opclass c ON c.oid = i.indclass[place] \
          LEFT JOIN pg_collation l ON l.oid = i.indcollation[place], bases JOIN pg_type t USING (oid) \
        WHERE typtype <> 'd' AND opcmethod = (SELECT oid FROM pg_am WHERE amname = 'btree') \
          AND has_schema_privilege(typnamespace, 'USAGE') \
          AND has_schema_privilege(opcnamespace, 'USAGE') \
          AND has_schema_privilege(collnamespace, 'USAGE') IS NOT false)";

    /// A column as the index sorts it. With a cast, the planner would not recognize the index's order.
    pub fn sort_key(&self, column: &str) -> String {
        format!("{column}{}", self.collation)
    }

    /// A column or a literal, with the type and the collation of the index.
    fn operand(&self, value: &str) -> String {
        format!("({value}::{}{})", self.base_type, self.collation)
    }

    /// What follows a sort key in ORDER BY. A key has no nulls, but the planner matches their place too.
    pub fn clause(&self, direction: Direction) -> String {
        let nulls = if self.has_nulls_first == (direction == Direction::Forward) { "FIRST" } else { "LAST" };
        if !self.has_default_class {
            return format!("USING {} NULLS {nulls}", self.precedes(direction));
        }
        format!("{} NULLS {nulls}", if self.descends(direction) { "DESC" } else { "ASC" })
    }

    /// A text that changes if the order does.
    pub fn signature(&self) -> String {
        format!(" {}{} {}", self.base_type, self.collation, self.precedes(Direction::Forward))
    }

    fn precedes(&self, direction: Direction) -> &str {
        let [less, _, greater] = &self.operators;
        if self.descends(direction) { greater } else { less }
    }

    fn descends(&self, direction: Direction) -> bool {
        self.is_descending == (direction == Direction::Forward)
    }
}

/// Disjoint conditions, of which one holds if `values` come after `bound`. Each is one range of the index.
pub fn ranges_after(sortings: &[Sorting], values: &[String], bound: &[String]) -> Vec<String> {
    let mut ranges = Vec::new();
    let mut equal_prefix = String::new();
    for ((sorting, value), limit) in sortings.iter().zip(values).zip(bound) {
        let value = sorting.operand(value);
        let limit = sorting.operand(limit);
        let [_, equals, _] = &sorting.operators;
        ranges.push(format!("{equal_prefix}{value} {} {limit}", sorting.precedes(Direction::Backward)));
        equal_prefix += &format!("{value} {equals} {limit} AND ");
    }
    ranges
}
