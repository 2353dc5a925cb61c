//! Parses the statements that define databases and tables.
//!
//! * The server has executed the statement, so nothing is validated.
//! * An unknown word is an error wherever it could change a column or a key. Expressions, storage options and
//!   partitioning cannot, and are skipped.
//!
//! `sqlparser` is not used: it takes neither `sql_mode` nor the server's version into account, has no dialect for MariaDB,
//! and rejects a whole statement for one unknown clause, such as `ZEROFILL` or `CONVERT TO CHARACTER SET`, without
//! naming its table.

mod column;
mod column_type;
mod foreign_key;
mod lexer;
mod parser;
mod table;
mod write;

pub use self::column::{ColumnClause, Placement};
use self::parser::Parser;
pub use self::table::Action;
pub use self::write::written_table;
use crate::schema::{Session, TableName};
use crate::types::Charset;

/// A result whose error says what could not be understood. It never quotes a string of the statement.
pub type Understood<T> = Result<T, String>;

/// The columns of a sequence in MariaDB, which is logged like a table.
const SEQUENCE_COLUMNS: &str = "(next_not_cached_value BIGINT NOT NULL, minimum_value BIGINT NOT NULL, \
    maximum_value BIGINT NOT NULL, start_value BIGINT NOT NULL, increment BIGINT NOT NULL, \
    cache_size BIGINT UNSIGNED NOT NULL, cycle_option TINYINT UNSIGNED NOT NULL, cycle_count BIGINT NOT NULL)";

/// A statement. An error inside it concerns only the table that it names.
pub enum Statement {
    CreateDatabase {
        name: String,
        charset: Option<String>,
        replaces: bool,
        if_absent: bool,
    },
    AlterDatabase {
        name: String,
        charset: String,
    },
    DropDatabase(String),
    CreateTable {
        name: TableName,
        if_absent: bool,
        content: Understood<Content>,
    },
    AlterTable {
        name: TableName,
        if_exists: bool,
        actions: Vec<Action>,
    },
    RenameTables(Vec<(TableName, TableName)>),
    DropTables(Vec<TableName>),
    Truncate(TableName),
    /// It defines no database or table, or only a temporary table.
    Other,
}

/// What a new table has.
pub enum Content {
    Like(TableName),
    /// What these actions add to an empty table.
    Listed(Vec<Action>),
}

/// Parses the text of a query event. After an error it is unknown which tables the statement concerns.
pub fn parse(sql: &[u8], session: &Session) -> Understood<Statement> {
    let text = Charset::decode_statement(session.client_charset, sql);
    Parser::new(&text, session).statement()
}

/// Whether a statement that cannot be parsed may name a table. Only ASCII is the same in all character sets.
pub fn may_name(sql: &[u8], name: &TableName) -> bool {
    let text = String::from_utf8_lossy(sql).to_lowercase();
    text.contains(&name.table.to_lowercase()) || !(sql.is_ascii() || name.table.is_ascii())
}

impl Parser<'_> {
    fn statement(&mut self) -> Understood<Statement> {
        while self.take("SET STATEMENT") {
            while !self.is_done() && !self.take("FOR") {
                self.skip();
            }
        }

        match self.keyword().as_str() {
            "CREATE" => self.create(),
            "ALTER" => self.alter(),
            "DROP" => self.drop_objects(),
            "RENAME" if self.take_any(&["TABLE", "TABLES"]) => self.rename_tables(),
            "TRUNCATE" => {
                self.take("TABLE");
                Ok(Statement::Truncate(self.table_name()?))
            }
            _ => Ok(Statement::Other),
        }
    }

    fn create(&mut self) -> Understood<Statement> {
        let replaces = self.take("OR REPLACE");
        self.take_any(&["ONLINE", "OFFLINE"]);
        let is_unique = self.take("UNIQUE");
        self.take_any(&["FULLTEXT", "SPATIAL", "VECTOR"]);
        let object = self.keyword();
        let if_absent = self.take("IF NOT EXISTS");

        Ok(match object.as_str() {
            "DATABASE" | "SCHEMA" => {
                let name = self.object_name()?;
                Statement::CreateDatabase { name, charset: self.database_charset()?, replaces, if_absent }
            }
            "TABLE" => Statement::CreateTable { name: self.target_name()?, if_absent, content: self.content() },
            "SEQUENCE" => {
                let content = Parser::new(SEQUENCE_COLUMNS, self.session).content();
                Statement::CreateTable { name: self.table_name()?, if_absent, content }
            }
            "INDEX" => {
                let index_name = self.name()?;
                let is_hash = self.index_method();
                self.require("ON")?;
                let name = self.table_name()?;

                let dropped = replaces.then(|| Action::DropIndex(index_name.clone()));
                let index = self.index_parts(index_name, is_unique, is_hash);
                let added = index.map_or_else(Action::Unknown, |index| Action::AddIndex { index, if_absent });
                let actions = dropped.into_iter().chain([added]).collect();
                Statement::AlterTable { name, if_exists: false, actions }
            }
            _ => Statement::Other,
        })
    }

    fn alter(&mut self) -> Understood<Statement> {
        if self.take_any(&["DATABASE", "SCHEMA"]) {
            let has_name = !self.is_at_any(&["DEFAULT", "CHARACTER", "CHAR", "CHARSET", "COLLATE"]);
            let name = if has_name { self.object_name()? } else { self.session.fold_case(self.session.database) };
            let charset = self.database_charset()?;
            return Ok(charset.map_or(Statement::Other, |charset| Statement::AlterDatabase { name, charset }));
        }

        self.take_any(&["ONLINE", "OFFLINE"]);
        let removes_duplicates = self.take("IGNORE");
        self.take("ONLINE");
        if !self.take("TABLE") {
            return Ok(Statement::Other);
        }

        let if_exists = self.take("IF EXISTS");
        let name = self.target_name()?;
        self.skip_lock_timeout();
        let mut actions = self.alterations();
        if removes_duplicates {
            actions.push(Action::ChangeRows);
        }
        Ok(Statement::AlterTable { name, if_exists, actions })
    }

    fn drop_objects(&mut self) -> Understood<Statement> {
        self.take_any(&["ONLINE", "OFFLINE"]);
        let object = self.keyword();
        self.take("IF EXISTS");

        Ok(match object.as_str() {
            "DATABASE" | "SCHEMA" => Statement::DropDatabase(self.object_name()?),
            "TABLE" | "TABLES" | "SEQUENCE" => Statement::DropTables(self.list(Self::table_name)?),
            "INDEX" => {
                let actions = vec![Action::DropIndex(self.name()?)];
                self.require("ON")?;
                Statement::AlterTable { name: self.table_name()?, if_exists: false, actions }
            }
            _ => Statement::Other,
        })
    }

    fn rename_tables(&mut self) -> Understood<Statement> {
        self.take("IF EXISTS");
        let pairs = self.list(|parser| {
            let from = parser.table_name()?;
            parser.skip_lock_timeout();
            parser.require("TO")?;
            Ok((from, parser.table_name()?))
        })?;
        Ok(Statement::RenameTables(pairs))
    }

    /// The character set that a database's options name, if any.
    fn database_charset(&mut self) -> Understood<Option<String>> {
        let mut charset = None;
        while !self.is_done() {
            if !self.charset_option(&mut charset)? {
                self.skip();
            }
        }
        Ok(charset
            .map(|name| if name == "default" { Charset::canonical_name(self.session.server_charset) } else { name }))
    }

    fn skip_lock_timeout(&mut self) {
        if self.take("WAIT") {
            self.skip();
        }
        self.take("NOWAIT");
    }
}
