//! What the meaning of a statement depends on, apart from its text.

/// The server that has executed a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Server {
    pub is_mariadb: bool,
    /// As in a versioned comment: 8.4.3 is 80403.
    pub version: u32,
    pub lower_case_table_names: bool,
}

/// The variables of the session that has executed a statement.
#[derive(Clone, Copy)]
pub struct Session<'a> {
    pub server: Server,
    /// The default database; empty if there is none.
    pub database: &'a str,
    pub sql_mode: u64,
    /// The name of the statement's character set.
    pub client_charset: &'a str,
    /// The name of the character set that a new database gets.
    pub server_charset: &'a str,
    pub explicit_defaults_for_timestamp: bool,
}

/// The bits of `sql_mode` that change the effect of DDL.
#[derive(Clone, Copy)]
pub enum SqlMode {
    RealAsFloat = 1,
    AnsiQuotes = 1 << 2,
    Oracle = 1 << 9,
    NoBackslashEscapes = 1 << 20,
    /// Either of the two strict modes.
    Strict = 3 << 21,
}

impl<'a> Session<'a> {
    /// For the output of `SHOW CREATE TABLE` in a session with an empty `sql_mode` and the character set `utf8mb4`.
    pub fn of_show_create(server: Server, database: &'a str) -> Self {
        Self {
            server,
            database,
            sql_mode: 0,
            client_charset: "utf8mb4",
            server_charset: "utf8mb4",
            explicit_defaults_for_timestamp: true,
        }
    }

    pub fn has(&self, mode: SqlMode) -> bool {
        self.sql_mode & mode as u64 != 0
    }

    /// The name of a database or a table in the case in which the server stores it.
    pub fn fold_case(&self, name: &str) -> String {
        if self.server.lower_case_table_names { name.to_lowercase() } else { name.to_owned() }
    }
}
