//! The statements other than `SELECT`.

use super::Parser;
use crate::ast::{
    Assert, Asserted, Column, Connector, Control, Create, Explained, Handling, Listing, Name, OnError, Owned, Role,
    SourceKind, Statement,
};
use crate::tokens::Token;
use crate::{Result, fail};

type Parse<'a> = fn(&mut Parser<'a>) -> Result<Statement>;

const KINDS: &[(&str, SourceKind)] = &[("STREAM", SourceKind::Stream), ("TABLE", SourceKind::Table)];
const ALL_OF_KIND: &[(&str, SourceKind)] = &[("STREAMS", SourceKind::Stream), ("TABLES", SourceKind::Table)];

impl<'a> Parser<'a> {
    pub(super) fn statement(&mut self) -> Result<Statement> {
        if self.peek(0).is("SELECT") || self.peek(0).is("WITH") {
            return Ok(Statement::Query(self.query()?.into()));
        }
        self.tried.push("SELECT");
        let statements: [(_, Parse<'a>); 18] = [
            ("CREATE", Self::create),
            ("INSERT", Self::insert),
            ("ALTER", Self::alter),
            ("DROP", Self::drop),
            ("TERMINATE", |parser| parser.control(Control::Terminate)),
            ("PAUSE", |parser| parser.control(Control::Pause)),
            ("RESUME", |parser| parser.control(Control::Resume)),
            ("SHOW", Self::show),
            ("LIST", Self::show),
            ("DESCRIBE", Self::describe),
            ("EXPLAIN", Self::explain),
            ("PRINT", Self::print),
            ("SET", |parser| Ok(Statement::Set(parser.string()?, parser.assigned()?))),
            ("UNSET", |parser| Ok(Statement::Set(parser.string()?, None))),
            ("DEFINE", |parser| Ok(Statement::Define(parser.word()?, parser.assigned()?))),
            ("UNDEFINE", |parser| Ok(Statement::Define(parser.word()?, None))),
            ("ASSERT", Self::assert),
            ("RUN SCRIPT", |parser| parser.string().map(Statement::RunScript)),
        ];
        let parse = self.choose(&statements).ok_or_else(|| self.expected("a statement"))?;
        parse(self)
    }

    fn assigned(&mut self) -> Result<Option<String>> {
        self.expect("=").and_then(|()| self.literal()).map(Some)
    }

    fn kind(&mut self) -> Result<SourceKind> {
        self.choose(KINDS).ok_or_else(|| self.expected("STREAM or TABLE"))
    }

    fn create(&mut self) -> Result<Statement> {
        if self.take("TYPE") {
            let if_not_exists = self.take("IF NOT EXISTS");
            let name = self.name()?;
            return Ok(Statement::CreateType { name, if_not_exists, ty: self.expect("AS").and_then(|()| self.ty())? });
        }
        if self.take("SOURCE CONNECTOR") || self.take("SINK CONNECTOR") {
            let if_not_exists = self.take("IF NOT EXISTS");
            let name = self.name()?;
            let config = self.properties()?;
            return Ok(Statement::Connector(Connector::Create { name, config, if_not_exists }));
        }

        let replaces = self.take("OR REPLACE");
        let is_read_only = self.take("SOURCE");
        let kind = self.kind()?;
        let if_not_exists = self.take("IF NOT EXISTS");
        let name = self.name()?;

        let columns = self.after("(", |parser| parser.list_until(")", Self::column))?.unwrap_or_default();
        let properties = self.properties()?;
        let query = if columns.is_empty() && !is_read_only { self.after("AS", Self::query)? } else { None };
        Ok(Statement::Create(
            Create { kind, name, replaces, is_read_only, if_not_exists, columns, properties, query }.into(),
        ))
    }

    fn column(&mut self) -> Result<Column> {
        let name = self.word()?;
        let ty = self.ty()?;
        let role = match self.after("HEADER (", Self::string)? {
            Some(header) => self.expect(")").map(|()| Role::Header(header))?,
            None => self
                .choose(&[("KEY", Role::Key), ("PRIMARY KEY", Role::Key), ("HEADERS", Role::Headers)])
                .unwrap_or(Role::Value),
        };
        Ok(Column { name, ty, role })
    }

    fn insert(&mut self) -> Result<Statement> {
        let target = self.expect("INTO").and_then(|()| self.name())?;
        let columns = self.after("(", |parser| parser.list_until(")", Self::word))?;
        if columns.is_none() && !self.peek(0).is("VALUES") {
            return Ok(Statement::InsertSelect { target, properties: self.properties()?, query: self.query()?.into() });
        }
        self.expect("VALUES")?;
        let rows = self.list(|parser| parser.expect("(").and_then(|()| parser.list_until(")", Self::expr)))?;
        Ok(Statement::InsertValues { target, columns: columns.unwrap_or_default(), rows })
    }

    fn alter(&mut self) -> Result<Statement> {
        if self.take("QUERY") {
            return self.alter_query();
        }
        if self.take("TYPE") {
            let name = self.name()?;
            return self.transfer(Owned::Type, name);
        }

        let kind = self.kind()?;
        let name = self.name()?;
        if self.peek(0).is("OWNER") {
            return self.transfer(Owned::Source(kind), name);
        }

        let added = |parser: &mut Self| {
            parser.expect("ADD")?;
            parser.take("COLUMN");
            parser.column()
        };
        Ok(Statement::Alter { kind, name, columns: self.list(added)? })
    }

    fn alter_query(&mut self) -> Result<Statement> {
        let id = self.name()?;
        if self.take("ON ERROR") {
            let choices = [("STOP", OnError::Stop), ("SKIP", OnError::Skip), ("DEAD LETTER", OnError::DeadLetter)];
            let choice = self.choose(&choices).ok_or_else(|| self.expected("STOP, SKIP or DEAD LETTER"))?;
            return Ok(Statement::Handle(id, Handling::OnError(choice)));
        }
        if self.take("SKIP RECORD") {
            let topic = self.topic()?;
            let partition = self.number_after("PARTITION")?;
            let offset = self.number_after("OFFSET")?;
            return Ok(Statement::Handle(id, Handling::SkipRecord { topic, partition, offset }));
        }
        if !self.peek(0).is("OWNER") {
            return Err(self.expected("ON ERROR, SKIP RECORD or OWNER TO"));
        }
        self.transfer(Owned::Query, id)
    }

    fn number_after<T: TryFrom<u64>>(&mut self, keyword: &'static str) -> Result<T> {
        self.expect(keyword)?;
        let span = self.span();
        let Ok(number) = T::try_from(self.count()?) else { fail!(span => "the number is too large") };
        Ok(number)
    }

    fn transfer(&mut self, kind: Owned, name: Name) -> Result<Statement> {
        self.expect("OWNER TO")?;
        Ok(Statement::Transfer { kind, name, user: self.string()? })
    }

    fn drop(&mut self) -> Result<Statement> {
        if self.take("TYPE") {
            return Ok(Statement::DropType { if_exists: self.take("IF EXISTS"), name: self.name()? });
        }
        if self.take("CONNECTOR") {
            return Ok(Statement::Connector(Connector::Drop { if_exists: self.take("IF EXISTS"), name: self.name()? }));
        }
        let kind = self.kind()?;
        let if_exists = self.take("IF EXISTS");
        let name = self.name()?;
        Ok(Statement::Drop { kind, name, if_exists, deletes_topic: self.take("DELETE TOPIC") })
    }

    fn control(&mut self, control: Control) -> Result<Statement> {
        Ok(Statement::Control(control, if self.take("ALL") { None } else { Some(self.name()?) }))
    }

    fn show(&mut self) -> Result<Statement> {
        let connectors =
            [("CONNECTORS", None), ("SOURCE CONNECTORS", Some("source")), ("SINK CONNECTORS", Some("sink"))];
        if let Some(only) = self.choose(&connectors) {
            return Ok(Statement::Connector(Connector::List(only)));
        }

        let listings = [
            ("TOPICS", Listing::Topics { all: false }),
            ("ALL TOPICS", Listing::Topics { all: true }),
            ("QUERIES", Listing::Queries),
            ("FUNCTIONS", Listing::Functions),
            ("PROPERTIES", Listing::Properties),
            ("TYPES", Listing::Types),
            ("VARIABLES", Listing::Variables),
        ];
        let listing = self.choose(ALL_OF_KIND).map(Listing::Sources).or_else(|| self.choose(&listings));
        let listing = listing.ok_or_else(|| {
            self.expected("STREAMS, TABLES, TOPICS, QUERIES, CONNECTORS, FUNCTIONS, PROPERTIES, TYPES or VARIABLES")
        })?;
        Ok(match (listing, self.take("EXTENDED")) {
            (Listing::Sources(kind), true) => Statement::DescribeAll(kind),
            _ => Statement::Show(listing),
        })
    }

    /// Parses `DESCRIBE`. `EXTENDED` is accepted and ignored, since every description is extended.
    fn describe(&mut self) -> Result<Statement> {
        // Without a second name, FUNCTION, CONNECTOR or EXTENDED is the name of a source.
        let has_two_names = self.is_name(1) && !self.peek(1).is("EXTENDED");
        let statement = if has_two_names && self.take("FUNCTION") {
            Statement::DescribeFunction(self.word()?)
        } else if has_two_names && self.take("CONNECTOR") {
            Statement::Connector(Connector::Describe(self.name()?))
        } else if let Some(kind) = self.choose(ALL_OF_KIND) {
            Statement::DescribeAll(kind)
        } else {
            if has_two_names {
                self.take("EXTENDED");
            }
            Statement::Describe(self.name()?)
        };
        self.take("EXTENDED");
        Ok(statement)
    }

    fn explain(&mut self) -> Result<Statement> {
        let analyzes = self.take("ANALYZE");
        let target = if self.is_name(0) && (*self.peek(1) == Token::End || self.peek(1).is(";")) {
            Explained::Running(self.name()?)
        } else {
            Explained::Statement(self.nested(Self::statement)?.into())
        };
        Ok(Statement::Explain { target, analyzes })
    }

    fn print(&mut self) -> Result<Statement> {
        let topic = self.topic()?;
        let from_beginning = self.take("FROM BEGINNING");
        let interval = self.after("INTERVAL", Self::count)?.or(self.after("SAMPLE", Self::count)?).unwrap_or(1).max(1);
        Ok(Statement::Print { topic, from_beginning, interval, limit: self.after("LIMIT", Self::count)? })
    }

    /// A topic's name keeps its case, and needs no quotes for its dots and dashes.
    fn topic(&mut self) -> Result<String> {
        if let Token::Text(name) | Token::Quoted(name) = self.peek(0).clone() {
            self.skip(1);
            return Ok(name);
        }

        // The name is all tokens that follow each other without a space.
        let start = self.span().start;
        let mut end = start;
        while self.span().start == end && *self.peek(0) != Token::End && !self.peek(0).is(";") {
            end = self.span().end;
            self.skip(1);
        }
        if start == end { Err(self.expected("a topic")) } else { Ok(self.text[start..end].to_owned()) }
    }

    fn assert(&mut self) -> Result<Statement> {
        let exists = !self.take("NOT EXISTS");
        let object = if self.take("TOPIC") {
            Asserted::Topic(self.topic()?, self.properties()?)
        } else {
            self.expect("SCHEMA")?;
            match (self.after("SUBJECT", Self::topic)?, self.after("ID", Self::count)?) {
                (None, None) => return Err(self.expected("SUBJECT or ID")),
                (subject, id) => Asserted::Schema { subject, id },
            }
        };
        Ok(Statement::Assert(Assert { exists, object, timeout: self.after("TIMEOUT", Self::duration)? }))
    }
}
