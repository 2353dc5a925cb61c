import java.math.BigDecimal;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Timestamp;
import java.sql.Types;

/** Jdbc.java PORT, with assertions enabled. */
public final class Jdbc {
    private static final String ITEM = "'); DROP STREAM orders; --";
    private static final BigDecimal PRICE = new BigDecimal("12.30");
    private static final Timestamp PLACED = Timestamp.valueOf("2024-02-29 01:02:03.5");

    public static void main(String[] args) throws SQLException {
        String url = "jdbc:postgresql://127.0.0.1:" + args[0] + "/highwater";
        try (Connection connection = DriverManager.getConnection(url, "anyone", "")) {
            insert(connection);
            select(connection);
        }
    }

    private static void insert(Connection connection) throws SQLException {
        try (PreparedStatement insert = connection.prepareStatement("INSERT INTO orders VALUES (?, ?, ?, ?)")) {
            for (int amount = 0; amount < 8; amount++) {
                insert.setString(1, ITEM);
                insert.setInt(2, amount);
                insert.setBigDecimal(3, PRICE);
                insert.setTimestamp(4, PLACED);
                insert.addBatch();
            }
            int[] counts = insert.executeBatch();
            assert counts.length == 8 && counts[7] == 1;
        }
    }

    /** From the fifth execution on, the driver uses a named statement and binary results. */
    private static void select(Connection connection) throws SQLException {
        String query = "SELECT * FROM orders WHERE item = ? AND amount = ?";
        try (PreparedStatement select = connection.prepareStatement(query)) {
            assert select.getMetaData().getColumnType(3) == Types.NUMERIC;
            for (int amount = 0; amount < 8; amount++) {
                select.setString(1, ITEM);
                select.setLong(2, amount);
                try (ResultSet rows = select.executeQuery()) {
                    boolean hasRow = rows.next();
                    assert hasRow && rows.getString("item").equals(ITEM) && rows.getInt("amount") == amount;
                    assert rows.getBigDecimal("price").equals(PRICE) && rows.getTimestamp("placed").equals(PLACED);
                    assert !rows.next();
                }
            }
        }
    }
}
