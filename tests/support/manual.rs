//! Holds a table of the manual to the code.

/// Compares the rows of the first table below a heading of a page in `docs`. With `UPDATE_DOCS=1` it writes them.
pub(crate) fn check(page: &str, heading: &str, rows: &str) {
    let path = format!("{}/../../docs/{page}", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(&path).unwrap();
    let section = text.find(&format!("## {heading}\n")).unwrap_or_else(|| panic!("{page} has no {heading}"));
    let (before, after) = text.split_at(section + text[section..].find("-|\n").unwrap() + "-|\n".len());
    let len = after.split_inclusive('\n').take_while(|line| line.starts_with('|')).map(str::len).sum();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(path, format!("{before}{rows}{}", &after[len..])).unwrap();
    } else {
        let package = env!("CARGO_PKG_NAME");
        assert_eq!(&after[..len], rows, "{page} is out of date; UPDATE_DOCS=1 cargo test -p {package} writes it");
    }
}
