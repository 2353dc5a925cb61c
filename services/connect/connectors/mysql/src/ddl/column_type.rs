//! Parses a column's type. A synonym becomes the type that the server stores for it.

use super::Understood;
use super::parser::Parser;
use crate::schema::{Base, ColumnType, Literal, SqlMode};

/// The largest `p` of a `FLOAT(p)` that is stored in four bytes.
const FLOAT_BITS_MAX: u32 = 24;

impl Parser<'_> {
    pub(super) fn column_type(&mut self) -> Understood<ColumnType> {
        let is_national = self.take("NATIONAL") || self.is_at_any(&["NCHAR", "NVARCHAR"]);
        let mut ty = ColumnType::new(self.base()?);
        if is_national {
            ty.charset = Some("utf8mb3".to_owned());
        }

        if matches!(ty.base, Base::Enum | Base::Set) {
            self.require("(")?;
            ty.labels = self.list(Self::label)?;
            self.require(")")?;
            return Ok(ty);
        }

        match (ty.base, &self.type_arguments()?[..]) {
            (Base::Decimal, [] | [0] | [0, 0]) => ty.length = 10,
            (Base::Char | Base::Binary | Base::Bit, []) | (Base::Bit, [0]) => ty.length = 1,
            (Base::Float, &[bits]) if bits > FLOAT_BITS_MAX => ty.base = Base::Double,
            (Base::Time | Base::DateTime | Base::Timestamp, &[digits @ ..=6]) => ty.scale = digits,
            (Base::Decimal | Base::Float | Base::Double, &[length, scale]) => {
                ty.length = length;
                ty.scale = scale;
            }
            (Base::Decimal | Base::Bit | Base::Char | Base::VarChar | Base::Binary | Base::VarBinary, &[length]) => {
                ty.length = length;
            }
            (Base::Json, _) if self.session.server.is_mariadb => {
                ty.base = Base::Text;
                ty.charset = Some("utf8mb4".to_owned());
            }
            // A display width, or a size that the table map has too.
            _ => {}
        }
        Ok(ty)
    }

    fn base(&mut self) -> Understood<Base> {
        let follows_mode = !self.take("mariadb_schema .") && self.session.server.is_mariadb;
        let is_oracle = self.take("oracle_schema .") || follows_mode && self.session.has(SqlMode::Oracle);

        Ok(match self.keyword().as_str() {
            "TINYINT" | "INT1" | "BOOL" | "BOOLEAN" => Base::TinyInt,
            "SMALLINT" | "INT2" => Base::SmallInt,
            "MEDIUMINT" | "MIDDLEINT" | "INT3" => Base::MediumInt,
            "INT" | "INTEGER" | "INT4" => Base::Int,
            "BIGINT" | "INT8" | "SERIAL" => Base::BigInt,
            "DECIMAL" | "DEC" | "NUMERIC" | "FIXED" => Base::Decimal,
            "NUMBER" if self.is_at("(") => Base::Decimal,
            "FLOAT" | "FLOAT4" => Base::Float,
            "REAL" if self.session.has(SqlMode::RealAsFloat) => Base::Float,
            "DOUBLE" | "FLOAT8" | "REAL" | "NUMBER" => {
                self.take("PRECISION");
                Base::Double
            }
            "BIT" => Base::Bit,
            "CHAR" | "CHARACTER" | "NCHAR" if self.take_any(&["VARYING", "VARCHAR"]) => Base::VarChar,
            "CHAR" | "CHARACTER" | "NCHAR" => Base::Char,
            "VARCHAR" | "VARCHARACTER" | "NVARCHAR" | "VARCHAR2" => Base::VarChar,
            "TINYTEXT" | "TEXT" | "MEDIUMTEXT" | "LONGTEXT" | "CLOB" => Base::Text,
            "LONG" if self.take("VARBINARY") => Base::Blob,
            "LONG" => {
                self.take_any(&["VARCHAR", "VARCHARACTER", "CHAR VARYING", "CHARACTER VARYING"]);
                Base::Text
            }
            "BINARY" => Base::Binary,
            "VARBINARY" | "RAW" => Base::VarBinary,
            "TINYBLOB" | "BLOB" | "MEDIUMBLOB" | "LONGBLOB" => Base::Blob,
            "ENUM" => Base::Enum,
            "SET" => Base::Set,
            "JSON" => Base::Json,
            "DATE" if is_oracle => Base::DateTime,
            "DATE" => Base::Date,
            "TIME" => Base::Time,
            "DATETIME" => Base::DateTime,
            "TIMESTAMP" => Base::Timestamp,
            "YEAR" | "SQL_TSI_YEAR" => Base::Year,
            "POINT" => Base::Point,
            "GEOMETRY" | "LINESTRING" | "POLYGON" | "MULTIPOINT" | "MULTILINESTRING" | "MULTIPOLYGON"
            | "GEOMETRYCOLLECTION" | "GEOMCOLLECTION" => Base::Geometry,
            "VECTOR" => Base::Vector,
            "UUID" => Base::Uuid,
            "INET4" => Base::Inet4,
            "INET6" => Base::Inet6,
            "" => return Err(self.unexpected()),
            other => return Err(format!("unknown type {other:.64}")),
        })
    }

    fn type_arguments(&mut self) -> Understood<Vec<u32>> {
        if !self.take("(") {
            return Ok(Vec::new());
        }
        let numbers = self.list(|parser| parser.keyword().parse().map_err(|_| "a size is no number".to_owned()))?;
        self.require(")")?;
        Ok(numbers)
    }

    fn label(&mut self) -> Understood<String> {
        let label = match self.literal()? {
            Some(Literal::Text(text)) => Some(text),
            // The meaning of other bytes depends on the column's character set.
            Some(Literal::Bytes(bytes)) if bytes.is_ascii() => String::from_utf8(bytes).ok(),
            Some(Literal::Bytes(_) | Literal::Number(_) | Literal::Now | Literal::Expression) | None => None,
        };
        label.ok_or_else(|| "a label of an ENUM or SET is not text".to_owned())
    }
}
