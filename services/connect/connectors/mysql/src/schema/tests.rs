use super::*;

pub const MYSQL: Server = Server { is_mariadb: false, version: 80_403, lower_case_table_names: false };
pub const MARIADB: Server = Server { is_mariadb: true, version: 101_106, ..MYSQL };

pub fn name() -> TableName {
    TableName::new("shop", "t")
}

/// The table `shop.t` after a script whose statements end with `; `.
pub fn table_after(script: &str) -> TableDefinition {
    run(&session(MYSQL), script).unwrap().0.remove(&name()).unwrap()
}

pub fn session(server: Server) -> Session<'static> {
    Session::of_show_create(server, "shop")
}

/// Returns the catalog and the changes of the last statement. Only `shop.t` is captured.
pub fn run(session: &Session, script: &str) -> Result<(Catalog, Vec<Change>)> {
    let mut catalog = Catalog::default();
    catalog.set_database("shop", "latin1");
    let mut changes = Vec::new();
    for statement in script.split("; ") {
        changes = catalog.apply(statement.as_bytes(), session, &|table| *table == name())?;
    }
    Ok((catalog, changes))
}

/// Expects each column as its id, name and type, with `*` in the key and `!` if it is required.
#[track_caller]
fn check(session: &Session, script: &str, expected: &str) {
    let (catalog, _) = run(session, script).unwrap();
    let table = catalog.table(&name()).unwrap();
    let describe = |(index, column): (usize, &Column)| {
        let key = if table.primary_key().contains(&index) { "*" } else { "" };
        let required = if column.is_nullable { "" } else { "!" };
        let details = column.ty.charset.clone().unwrap_or_else(|| column.ty.labels.join("|"));
        format!("{} {}{key}{required} {:?} {details}", column.id, column.name, column.ty.base).trim_end().to_owned()
    };
    assert_eq!(table.columns.iter().enumerate().map(describe).collect::<Vec<_>>().join(", "), expected, "{script}");
    assert_eq!(serde_json::from_value::<TableDefinition>(serde_json::json!(table)).unwrap(), *table);
}

#[test]
fn alterations_refer_to_the_table_before_the_statement() {
    for (alteration, expected) in [
        ("CHANGE a b INT, CHANGE b a DATE", "1 b*! Int, 2 a Date"),
        ("ADD c BOOL AFTER x, RENAME COLUMN A TO x", "1 x*! Int, 3 c TinyInt, 2 b Text latin1"),
        ("ADD a DATE, DROP a", "2 b Text latin1, 3 a*! Date"),
        ("MODIFY b TEXT FIRST, CHARSET utf8", "2 b Text utf8mb3, 1 a*! Int"),
        ("CONVERT TO CHARACTER SET binary", "1 a*! Int, 2 b Blob"),
        ("ADD c SERIAL, DROP PRIMARY KEY, DROP b", "1 a! Int, 3 c*! BigInt"),
        ("ADD IF NOT EXISTS b INT, DROP b, DROP IF EXISTS c", "1 a*! Int"),
    ] {
        check(&session(MARIADB), &format!("CREATE TABLE t (a INT KEY, b TEXT); ALTER TABLE t {alteration}"), expected);
    }
}

#[test]
fn a_generated_invisible_key_stays_first() {
    let key_first = "1 my_row_id*! BigInt, 2 a Int";
    let key_last = "2 a Int, 1 my_row_id*! BigInt";
    for (server, visibility, alteration, expected) in [
        (MYSQL, "INVISIBLE", "", key_first),
        (MYSQL, "INVISIBLE", "ALTER my_row_id SET VISIBLE,", key_first),
        (MYSQL, "INVISIBLE", "ALTER my_row_id SET VISIBLE; ALTER TABLE t", key_last),
        (MYSQL, "INVISIBLE", "ENGINE = MyISAM,", key_last),
        (MYSQL, "INVISIBLE", "PARTITION BY KEY (); ALTER TABLE t", key_last),
        (MYSQL, "", "", key_last),
        (MARIADB, "INVISIBLE", "", key_last),
    ] {
        let creation = format!("CREATE TABLE t (my_row_id BIGINT UNSIGNED AUTO_INCREMENT KEY {visibility}, a INT)");
        check(&session(server), &format!("{creation}; ALTER TABLE t {alteration} MODIFY a INT FIRST"), expected);
    }
}

#[test]
fn the_session_decides_what_a_statement_means() {
    let versioned = "CREATE TABLE t (a INT /*!80000 , b INT */ /*M!100100 , c JSON */ /*!90000 , d INT */) -- e";
    check(&session(MYSQL), versioned, "1 a Int, 2 b Int");
    check(&session(MARIADB), versioned, "1 a Int, 2 c Text utf8mb4");

    let sql_mode = SqlMode::AnsiQuotes as u64 | SqlMode::NoBackslashEscapes as u64 | SqlMode::RealAsFloat as u64;
    let quoted = r#"CREATE TABLE "t" ("a""" REAL, b ENUM('\', 'c '))"#;
    check(&Session { sql_mode, ..session(MYSQL) }, quoted, r#"1 a" Float, 2 b Enum \|c"#);

    let folding = session(Server { lower_case_table_names: true, ..MYSQL });
    let old = Session { explicit_defaults_for_timestamp: false, client_charset: "latin1", ..folding };
    check(&old, "CREATE TABLE SHOP.T (é TIMESTAMP)", "1 Ã©! Timestamp");
}

#[test]
fn an_online_migration_keeps_the_ids_of_columns() {
    let original = "CREATE TABLE t (gone INT, a INT, b INT); ALTER TABLE t DROP gone";
    for copy in ["LIKE t", "(a INT, b INT)"] {
        let script = format!(
            "{original}; CREATE /* tool */ TABLE _new {copy}; ALTER TABLE _new CHANGE b c INT, ADD b DATE FIRST; \
             RENAME TABLE t TO _old, _new TO t; DROP TABLE _old"
        );
        check(&session(MYSQL), &script, "4 b Date, 2 a Int, 3 c Int");
        assert_eq!(table_after(&script).id, table_after(original).id);
    }
    assert_ne!(table_after("CREATE TABLE t (a INT, b INT)").id, table_after(original).id);
}

#[test]
fn unknown_syntax_is_an_error_only_for_a_captured_table() {
    for alteration in ["ADD b MONEY", "ADD b INT SHINY", "ADD b INT 'secret'", "DROP b", "ADD a INT", "SHUFFLE"] {
        let script = |table| format!("CREATE TABLE {table} (a INT); ALTER TABLE {table} {alteration}");
        let error = run(&session(MYSQL), &script("t")).unwrap_err();
        assert!(error.cause.contains("shop.t") && !error.cause.contains("secret") && error.remedy.is_some(), "{error}");

        let (catalog, changes) = run(&session(MYSQL), &(script("u") + "; RENAME TABLE u TO t")).unwrap();
        assert_eq!((catalog.table(&name()), changes.last()), (None, Some(&Change::Unknown(name()))));
    }
}

#[test]
fn a_column_keeps_its_names_across_unknown_ddl_and_a_restore() {
    let name = TableName::new("shop", "v");
    let shown = table_after("CREATE TABLE t (id INT, plain INT)");
    for script in [
        "ALTER TABLE u CHANGE secret plain MONEY(1, 2), RENAME v",
        "ALTER TABLE u SHUFFLE; ALTER TABLE u RENAME COLUMN secret TO plain; RENAME TABLE u TO v",
        "ALTER TABLE u RELABEL secret AS plain, RENAME v",
        "RENAME TABLE u TO v; ALTER TABLE [v] CHANGE secret plain INT",
        "ALTER TABLE u CHANGE secret plain INT, RENAME v; DROP DATABASE shop; CREATE TABLE v (id INT, plain INT)",
        "ALTER TABLE u CHANGE secret plain INT, RENAME v; DROP TABLE v; CREATE TABLE v (id MONEY, plain INT)",
    ] {
        let (catalog, _) = run(&session(MARIADB), &format!("CREATE TABLE u (id INT, secret INT); {script}")).unwrap();
        let table = catalog.with_lineage(&name, shown.clone());
        let is_hidden = |column| catalog.column_aliases(&name, &table, column).contains(&"shop.u.secret".to_owned());
        assert_eq!(table.columns.iter().map(is_hidden).collect::<Vec<_>>(), [false, true], "{script}");
    }
}

#[test]
fn changes_without_row_events_are_reported() {
    let (_, changes) = run(&session(MYSQL), "CREATE TABLE t (a INT); ALTER TABLE t DROP PARTITION p0, p1").unwrap();
    assert_eq!(changes, [Change::Defined(name()), Change::RowsRemoved(name()), Change::RowsChanged(name())]);

    for (alteration, is_reported) in [
        ("MODIFY a DECIMAL(9,1)", true),
        ("MODIFY a DECIMAL(5,2)", true),
        ("ADD b DATETIME DEFAULT NOW()", true),
        ("ADD b INT NOT NULL", true),
        ("ADD b INT NOT NULL DEFAULT 1", false),
        ("MODIFY a DECIMAL(12,4)", false),
    ] {
        let online = format!("CREATE TABLE u LIKE t; ALTER TABLE u {alteration}; RENAME TABLE t TO old, u TO t");
        for migration in [format!("ALTER TABLE t {alteration}"), online] {
            let (_, changes) = run(&session(MYSQL), &format!("CREATE TABLE t (a DECIMAL(9,2)); {migration}")).unwrap();
            assert_eq!(changes.contains(&Change::RowsChanged(name())), is_reported, "{migration}");
        }
    }
}

#[test]
fn values_can_change_in_a_strict_mode() {
    let strict = Session { sql_mode: SqlMode::Strict as u64, ..session(MYSQL) };
    for (migration, is_reported) in [
        ("ALTER TABLE t MODIFY a ENUM('X', 'y')", true),
        ("ALTER TABLE t MODIFY a ENUM('z', 'y', 'x') NOT NULL", false),
        ("ALTER TABLE t MODIFY b SET('y', 'x')", true),
        ("ALTER TABLE t ADD c TEXT; CREATE TABLE u (c TEXT CHARSET ascii); RENAME TABLE t TO old, u TO t", true),
        ("CREATE TABLE u (a ENUM('x', 'y') NOT NULL); RENAME TABLE t TO old, u TO t", true),
    ] {
        let (_, changes) =
            run(&strict, &format!("CREATE TABLE t (a ENUM('x', 'y'), b SET('x', 'y')); {migration}")).unwrap();
        assert_eq!(changes.contains(&Change::RowsChanged(name())), is_reported, "{migration}");
    }
}

#[test]
fn removed_rows_are_reported() {
    for (script, is_reported) in [
        ("DROP TABLE t", true),
        ("DROP TABLE t; DROP TABLE IF EXISTS t", false),
        ("CREATE OR REPLACE TABLE t (a INT)", true),
        ("ALTER TABLE t ADD UNIQUE (b)", false),
        ("ALTER TABLE t ADD KEY TYPE BTREE (b)", false),
        ("ALTER TABLE t ENGINE = BLACKHOLE", true),
        ("CREATE TABLE u (a INT KEY, b INT UNIQUE); RENAME TABLE t TO old, u TO t", true),
        ("CREATE TABLE u (b INT, a INT KEY, UNIQUE (b, a)); RENAME TABLE t TO old, u TO t", false),
    ] {
        let (_, changes) = run(&session(MARIADB), &format!("CREATE TABLE t (a INT KEY, b INT); {script}")).unwrap();
        assert_eq!(changes.contains(&Change::RowsRemoved(name())), is_reported, "{script}");
    }
}

#[test]
fn a_truncated_statement_defines_nothing() {
    let statement = r"CREATE TABLE t (`é` FLOAT(7,2) DEFAULT -1.5e-3, /*!50000 b */ SET('\'', x'61'), UNIQUE (b(3)))";
    for (end, _) in statement.char_indices() {
        assert!(!run(&session(MYSQL), &statement[..end]).is_ok_and(|(catalog, _)| catalog.table(&name()).is_some()));
    }
    check(&session(MYSQL), statement, "1 é Float, 2 b Set '|a");
}
