//! Parses what follows the table's name in `CREATE TABLE` and `ALTER TABLE`.

use super::lexer::Token;
use super::parser::Parser;
use super::{ColumnClause, Content, Understood};
use crate::schema::{ForeignKey, Index, Literal, TableName};

/// Options of a table or of an alteration that change nothing in a record, and have one argument.
const OPTIONS: &[&str] = &[
    "ALGORITHM",
    "AUTOEXTEND_SIZE",
    "AUTO_INCREMENT",
    "AVG_ROW_LENGTH",
    "CHECKSUM",
    "COMMENT",
    "COMPRESSION",
    "CONNECTION",
    "DATA DIRECTORY",
    "DELAY_KEY_WRITE",
    "ENCRYPTION",
    "ENGINE_ATTRIBUTE",
    "INDEX DIRECTORY",
    "INSERT_METHOD",
    "KEY_BLOCK_SIZE",
    "LOCK",
    "MAX_ROWS",
    "MIN_ROWS",
    "PACK_KEYS",
    "PAGE_CHECKSUM",
    "PASSWORD",
    "ROW_FORMAT",
    "SECONDARY_ENGINE",
    "SECONDARY_ENGINE_ATTRIBUTE",
    "SEQUENCE",
    "STATS_AUTO_RECALC",
    "STATS_PERSISTENT",
    "STATS_SAMPLE_PAGES",
    "STORAGE",
    "TABLESPACE",
    "TABLE_CHECKSUM",
    "TRANSACTIONAL",
    "UNION",
];
/// The same without an argument.
const FLAGS: &[&str] = &[
    "DEFAULT",
    "FORCE",
    "ENABLE KEYS",
    "DISABLE KEYS",
    "WITH VALIDATION",
    "WITHOUT VALIDATION",
    "START TRANSACTION",
    "SECONDARY_LOAD",
    "SECONDARY_UNLOAD",
];
/// Alterations that end the statement and keep all rows.
const REORGANIZATIONS: &[&str] = &[
    "ADD PARTITION",
    "ANALYZE PARTITION",
    "CHECK PARTITION",
    "COALESCE PARTITION",
    "OPTIMIZE PARTITION",
    "REBUILD PARTITION",
    "REORGANIZE PARTITION",
    "REPAIR PARTITION",
    "UPGRADE PARTITIONING",
];
/// Alterations that end at the next comma and change neither columns nor keys.
const IRRELEVANT: &[&str] =
    &["ALTER INDEX", "ALTER KEY", "ALTER CHECK", "ALTER CONSTRAINT", "DROP CHECK", "DROP PERIOD FOR", "DROP PERIOD IF"];

/// One part of a statement about a table.
pub enum Action {
    AddColumn {
        column: ColumnClause,
        if_absent: bool,
    },
    ChangeColumn {
        from: String,
        column: ColumnClause,
        if_exists: bool,
    },
    RenameColumn {
        from: String,
        to: String,
        if_exists: bool,
    },
    SetDefault {
        name: String,
        default: Option<Literal>,
        if_exists: bool,
    },
    SetVisibility {
        name: String,
        is_visible: bool,
    },
    DropColumn {
        name: String,
        if_exists: bool,
    },
    /// The index has an empty name if the server picks one.
    AddIndex {
        index: Index,
        if_absent: bool,
    },
    RenameIndex {
        from: String,
        to: String,
    },
    DropIndex(String),
    AddForeignKey {
        key: ForeignKey,
        if_absent: bool,
    },
    DropForeignKey(String),
    /// Drops the unique index, foreign key or check with this name.
    DropConstraint(String),
    /// Sets the character set of new columns. The name `default` stands for that of the database.
    SetCharset(String),
    /// Sets the character set of all columns.
    ConvertCharset(String),
    SetVersioning(bool),
    SetPartitioning(bool),
    SetEngine(String),
    /// Makes these columns the bounds of one of MariaDB's periods, which cannot be null.
    AddPeriod(Vec<String>),
    RenameTable(TableName),
    /// Adds or removes rows without logging them.
    ChangeRows,
    /// Swaps a partition with this table.
    ExchangePartition(TableName),
    /// Turns a partition into this new table.
    DetachPartition(TableName),
    /// Turns this table into a partition.
    AttachPartition(TableName),
    /// A clause that is not understood, with the reason.
    Unknown(String),
}

impl Parser<'_> {
    pub(super) fn content(&mut self) -> Understood<Content> {
        if self.take_any(&["LIKE", "( LIKE"]) {
            return Ok(Content::Like(self.table_name()?));
        }

        // With row logging, the server logs CREATE TABLE ... SELECT with all columns and without the query.
        let mut actions = self.elements(false)?;
        while !self.is_done() {
            if !self.take(",") {
                actions.extend(self.table_option()?);
            }
        }
        Ok(Content::Listed(actions))
    }

    /// Parsing goes on after an unknown clause, since the column lists must follow the renames in the others.
    pub(super) fn alterations(&mut self) -> Vec<Action> {
        let mut actions = Vec::new();
        while !self.is_done() {
            let start = self.clone();
            let Err(reason) = self.clause(&mut actions) else { continue };
            actions.push(Action::Unknown(reason));
            actions.extend(start.clone().changed_name().ok());

            *self = start;
            self.skip();
            self.skip_item();
        }
        actions
    }

    fn clause(&mut self, actions: &mut Vec<Action>) -> Understood<()> {
        if let Some(action) = self.row_movement()? {
            actions.push(action);
            self.skip_statement();
        } else if self.take_any(REORGANIZATIONS) {
            self.skip_statement();
        } else if self.take_any(IRRELEVANT) {
            self.skip_item();
        } else if self.take("ORDER BY") {
            self.skip_ordering()?;
        } else if self.take("ADD") {
            actions.extend(self.addition()?);
        } else if !self.take(",") {
            actions.extend(self.alteration()?);
        }
        Ok(())
    }

    /// The rename at the start of a `CHANGE` clause.
    fn changed_name(&mut self) -> Understood<Action> {
        self.require("CHANGE")?;
        let if_exists = self.column_condition();
        Ok(Action::RenameColumn { from: self.column_name()?, to: self.column_name()?, if_exists })
    }

    fn skip_ordering(&mut self) -> Understood<()> {
        loop {
            self.column_name()?;
            self.take_any(&["ASC", "DESC"]);
            if !self.take(",") {
                return Ok(());
            }
        }
    }

    /// Consumes the start of an alteration that moves rows without logging them, if one is next.
    fn row_movement(&mut self) -> Understood<Option<Action>> {
        Ok(if self.take_any(&["DROP PARTITION", "TRUNCATE PARTITION", "DISCARD", "IMPORT"]) {
            Some(Action::ChangeRows)
        } else if self.take("EXCHANGE PARTITION") {
            self.name()?;
            self.require("WITH TABLE")?;
            Some(Action::ExchangePartition(self.table_name()?))
        } else if self.take("CONVERT PARTITION") {
            self.name()?;
            self.require("TO TABLE")?;
            Some(Action::DetachPartition(self.table_name()?))
        } else if self.take("CONVERT TABLE") {
            Some(Action::AttachPartition(self.table_name()?))
        } else {
            None
        })
    }

    fn addition(&mut self) -> Understood<Vec<Action>> {
        if self.take("SYSTEM VERSIONING") {
            return Ok(vec![Action::SetVersioning(true)]);
        }
        self.take("COLUMN");
        let if_absent = self.take("IF NOT EXISTS");
        if self.is_at("(") { self.elements(if_absent) } else { Ok(self.element(if_absent)?.into_iter().collect()) }
    }

    fn alteration(&mut self) -> Understood<Option<Action>> {
        Ok(if self.take("DROP") {
            Some(self.removal()?)
        } else if self.take("RENAME") {
            Some(self.renaming()?)
        } else if self.take("CHANGE") {
            let if_exists = self.column_condition();
            Some(Action::ChangeColumn { from: self.column_name()?, column: self.column()?, if_exists })
        } else if self.take("MODIFY") {
            let if_exists = self.column_condition();
            let column = self.column()?;
            Some(Action::ChangeColumn { from: column.name.clone(), column, if_exists })
        } else if self.take("ALTER") {
            Some(self.attribute_change()?)
        } else if self.take("CONVERT TO") {
            let mut charset = None;
            while self.charset_option(&mut charset)? {}
            Some(Action::ConvertCharset(charset.ok_or_else(|| self.unexpected())?))
        } else {
            self.table_option()?
        })
    }

    /// Consumes `[COLUMN] [IF EXISTS]`, and returns whether there was the condition.
    fn column_condition(&mut self) -> bool {
        self.take("COLUMN");
        self.take("IF EXISTS")
    }

    fn removal(&mut self) -> Understood<Action> {
        if self.take("SYSTEM VERSIONING") {
            return Ok(Action::SetVersioning(false));
        }
        if self.take("PRIMARY KEY") {
            return Ok(Action::DropIndex(Index::PRIMARY.to_owned()));
        }
        if self.take_any(&["INDEX", "KEY"]) {
            return self.dropped_name().map(Action::DropIndex);
        }
        if self.take("FOREIGN KEY") {
            return self.dropped_name().map(Action::DropForeignKey);
        }
        if self.take("CONSTRAINT") {
            return self.dropped_name().map(Action::DropConstraint);
        }

        let if_exists = self.column_condition();
        let name = self.column_name()?;
        self.take_any(&["RESTRICT", "CASCADE"]);
        Ok(Action::DropColumn { name, if_exists })
    }

    fn dropped_name(&mut self) -> Understood<String> {
        self.take("IF EXISTS");
        self.name()
    }

    fn renaming(&mut self) -> Understood<Action> {
        let is_column = self.take("COLUMN");
        if !is_column && !self.take_any(&["INDEX", "KEY"]) {
            self.take_any(&["TO", "AS", "="]);
            return Ok(Action::RenameTable(self.table_name()?));
        }

        let if_exists = self.take("IF EXISTS");
        let from = self.name()?;
        self.require("TO")?;
        let to = self.name()?;
        Ok(if is_column { Action::RenameColumn { from, to, if_exists } } else { Action::RenameIndex { from, to } })
    }

    fn attribute_change(&mut self) -> Understood<Action> {
        let if_exists = self.column_condition();
        let name = self.column_name()?;
        let is_visible = self.take("SET VISIBLE");
        if is_visible || self.take("SET INVISIBLE") {
            return Ok(Action::SetVisibility { name, is_visible });
        }
        if self.take("DROP DEFAULT") {
            return Ok(Action::SetDefault { name, default: None, if_exists });
        }
        self.require("SET DEFAULT")?;
        Ok(Action::SetDefault { name, default: self.literal()?, if_exists })
    }

    fn table_option(&mut self) -> Understood<Option<Action>> {
        let mut charset = None;
        if self.charset_option(&mut charset)? {
            return Ok(charset.map(Action::SetCharset));
        }
        if self.take("WITH SYSTEM VERSIONING") {
            return Ok(Some(Action::SetVersioning(true)));
        }
        if self.take_any(&["ENGINE", "STORAGE ENGINE"]) {
            self.take("=");
            return Ok(Some(Action::SetEngine(self.name()?)));
        }

        if self.is_at_partitioning() {
            let is_partitioned = self.is_at("PARTITION BY");
            while !self.is_done() && !self.is_at("SELECT") {
                self.skip();
            }
            return Ok(Some(Action::SetPartitioning(is_partitioned)));
        }
        if !self.take_any(FLAGS) && !self.skip_option(OPTIONS) {
            return Err(self.unexpected());
        }
        Ok(None)
    }

    pub(super) fn is_at_partitioning(&self) -> bool {
        self.is_at_any(&["PARTITION BY", "REMOVE PARTITIONING"])
    }

    /// Columns, indexes and constraints in parentheses.
    fn elements(&mut self, if_absent: bool) -> Understood<Vec<Action>> {
        self.require("(")?;
        let actions = self.list(|parser| parser.element(if_absent))?;
        self.require(")")?;
        Ok(actions.into_iter().flatten().collect())
    }

    fn element(&mut self, if_absent: bool) -> Understood<Option<Action>> {
        let is_constraint = self.take_any(&["CONSTRAINT IF NOT EXISTS", "CONSTRAINT"]);
        let has_name = is_constraint && !self.is_at_any(&["PRIMARY", "UNIQUE", "FOREIGN", "CHECK"]);
        let constraint = if has_name { self.name()? } else { String::new() };

        if self.take_any(&["PERIOD FOR", "PERIOD IF NOT EXISTS FOR"]) {
            self.name()?;
            self.require("(")?;
            let bounds = self.list(Self::name)?;
            self.require(")")?;
            return Ok(Some(Action::AddPeriod(bounds)));
        }
        if self.take("FOREIGN KEY") {
            return self.foreign_key(constraint).map(Some);
        }
        if self.take("CHECK") {
            self.skip_item();
            return Ok(None);
        }
        let is_vector_index = self.is_at_any(&["VECTOR INDEX", "VECTOR KEY", "VECTOR ("]);
        if is_vector_index || self.is_at_any(&["PRIMARY", "UNIQUE", "INDEX", "KEY", "FULLTEXT", "SPATIAL"]) {
            return self.index(constraint).map(Some);
        }
        Ok(Some(Action::AddColumn { column: self.column()?, if_absent }))
    }

    fn index(&mut self, constraint: String) -> Understood<Action> {
        let kind = self.keyword();
        self.take_any(&["KEY", "INDEX"]);
        let if_absent = self.take("IF NOT EXISTS");
        let name = if self.is_at_any(&["(", "USING", "TYPE BTREE", "TYPE HASH", "TYPE RTREE"]) {
            constraint
        } else {
            self.name()?
        };
        let is_hash = self.index_method();

        let index = match kind.as_str() {
            "PRIMARY" => self.index_parts(Index::PRIMARY.to_owned(), true, false)?,
            other => self.index_parts(name, other == "UNIQUE", is_hash)?,
        };
        Ok(Action::AddIndex { index, if_absent })
    }

    /// Consumes `USING method` if it is next, and returns whether the method is `HASH`.
    pub(super) fn index_method(&mut self) -> bool {
        self.take_any(&["USING", "TYPE"]) && self.keyword() == "HASH"
    }

    /// The columns and options of an index.
    pub(super) fn index_parts(&mut self, name: String, is_unique: bool, mut is_hash: bool) -> Understood<Index> {
        self.require("(")?;
        let parts = self.list(|parser| {
            let is_period =
                matches!(parser.peek_second(), Some(Token::Word(word)) if word.eq_ignore_ascii_case("WITHOUT"));
            let column = if is_period || parser.is_at("(") { None } else { Some(parser.name()?) };
            parser.skip_item();
            Ok(column)
        })?;
        self.require(")")?;

        while !self.is_item_done() && !self.is_at_partitioning() {
            is_hash |= self.is_at("USING HASH");
            self.skip();
        }

        // The columns alone are not unique if the index also has an expression or a period.
        let is_unique = is_unique && parts.iter().all(Option::is_some);
        Ok(Index { name, columns: parts.into_iter().flatten().collect(), is_unique, is_hash })
    }
}
