import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;

/** The calls with which database browsers fill their trees. PGPORT names the server. */
public final class Metadata {
    public static void main(String[] args) throws SQLException {
        String url = "jdbc:postgresql://127.0.0.1:" + System.getenv("PGPORT") + "/highwater_pg";
        try (Connection connection = DriverManager.getConnection(url, "analyst", "")) {
            expect(connection.getSchema(), "public");
            relations(connection.getMetaData());
            absentObjects(connection.getMetaData());
            language(connection.getMetaData());
            select(connection);
        }
    }

    private static void relations(DatabaseMetaData metadata) throws SQLException {
        expectColumn(metadata.getCatalogs(), "TABLE_CAT", "highwater_pg");
        expectColumn(metadata.getSchemas(), "TABLE_SCHEM", "information_schema", "pg_catalog", "public");
        expectColumn(metadata.getTables(null, null, "%", new String[] {"TABLE"}), "TABLE_NAME",
                "clicks", "ksql_processing_log", "orders", "stock");
        expectColumn(metadata.getColumns(null, "public", "clicks", "%"), "COLUMN_NAME", "page", "visitor");
        expectColumn(metadata.getColumns(null, "public", "orders", "%"), "TYPE_NAME",
                "int4", "text", "numeric", "timestamp", "_text", "json");
        expectColumn(metadata.getColumns(null, "public", "orders", "price"), "DECIMAL_DIGITS", "2");
    }

    private static void absentObjects(DatabaseMetaData metadata) throws SQLException {
        expectColumn(metadata.getPrimaryKeys(null, "public", "orders"), "COLUMN_NAME");
        expectColumn(metadata.getImportedKeys(null, "public", "orders"), "FK_NAME");
        expectColumn(metadata.getExportedKeys(null, "public", "orders"), "FK_NAME");
        expectColumn(metadata.getIndexInfo(null, "public", "orders", false, true), "INDEX_NAME");
        expectColumn(metadata.getProcedures(null, "public", "%"), "PROCEDURE_NAME");
        expectColumn(metadata.getFunctions(null, "public", "%"), "FUNCTION_NAME");
        expectColumn(metadata.getUDTs(null, "public", "%", null), "TYPE_NAME");
    }

    private static void language(DatabaseMetaData metadata) throws SQLException {
        expect(metadata.getMaxTableNameLength(), 63);
        expect(metadata.getDefaultTransactionIsolation(), Connection.TRANSACTION_READ_COMMITTED);
        expect(metadata.getSQLKeywords().contains("ilike"), true);
        expect(column(metadata.getTypeInfo(), "TYPE_NAME").containsAll(List.of("jsonb", "_int8")), true);
    }

    private static void select(Connection connection) throws SQLException {
        try (PreparedStatement select = connection.prepareStatement("SELECT price FROM orders WHERE id = ANY(?)")) {
            select.setArray(1, connection.createArrayOf("int4", new Integer[] {2, 3}));
            expect(select.getMetaData().getColumnTypeName(1), "numeric");
            // The driver changes to the binary format after five executions.
            for (int execution = 0; execution < 7; execution++) {
                expectColumn(select.executeQuery(), "price", "12.30");
            }
        }
    }

    private static List<String> column(ResultSet rows, String name) throws SQLException {
        int index = rows.findColumn(name);
        List<String> values = new ArrayList<>();
        while (rows.next()) {
            values.add(rows.getString(index));
        }
        return values;
    }

    private static void expectColumn(ResultSet rows, String name, String... expected) throws SQLException {
        expect(column(rows, name), List.of(expected));
    }

    private static void expect(Object found, Object expected) {
        if (!expected.equals(found)) {
            throw new AssertionError(found + " instead of " + expected);
        }
    }
}
