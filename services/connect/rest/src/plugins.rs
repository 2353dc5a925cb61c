//! The installed plug-ins, their keys, and the validation of a configuration.
//!
//! Clients build a configuration form from these responses. Each plug-in declares its keys in a table, one row for each
//! key. An `Outline` lists the tables that a configuration selects by its class names.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_connect_api::{
    Description, Importance, Key, KeyType, Plugins, Presence, Problem, Properties, find_plugin,
};
use highwater_connect_worker::{Outline, missing_connector};
use serde_json::{Value, json};

use crate::audit::Limit;
use crate::authorization::Action;
use crate::bodies::{Changes, parse};
use crate::call::{Call, Outcome, VERSION, ok};
use crate::connectors::type_name;
use crate::failure::Failure;
use crate::{edits, secrets, warnings};

/// The row for a problem with a key that no table has.
const UNKNOWN_KEY: Key = Key::new("", KeyType::String, "");

/// A key in a form.
struct Field<'a> {
    name: String,
    key: &'a Key,
    group: &'a str,
    /// The position within `group`, from 1.
    order: usize,
}

pub(crate) fn list(call: &Call) -> Outcome {
    let has_all = call.arguments.text("connectorsOnly").is_some_and(|only| only.eq_ignore_ascii_case("false"));
    let mut plugins = Vec::new();
    for (kind, description) in catalog(call.worker.plugins()) {
        if has_all || matches!(kind, "source" | "sink") {
            let entry = |class| json!({ "class": class, "type": kind, "version": VERSION });
            plugins.extend(description.classes.iter().map(entry));
        }
    }
    ok(&json!(plugins))
}

pub(crate) fn describe(call: &Call) -> Outcome {
    let class = call.segment("plugin");
    let catalog = catalog(call.worker.plugins());
    let Some((_, description)) = find_plugin(&catalog, class, |(_, description)| description) else {
        return Err(Failure::new(404, format_args!("Plug-in {class} not found")));
    };

    let outline = Outline::of(call.worker.plugins(), &[("connector.class".to_owned(), class.to_owned())].into());
    let fields = match outline.connector {
        Some(_) => fields(&outline, &Properties::new()),
        None => {
            let field =
                |(order, key): (usize, &'static Key)| Field { name: key.name.into(), key, group: "Common", order };
            (1..).zip(description.keys.iter().filter(|key| is_offered(key))).map(field).collect()
        }
    };
    ok(&fields.iter().map(Field::definition).collect())
}

pub(crate) async fn validate(call: &Call<'_>) -> Outcome {
    let plugins = call.worker.plugins();
    let sent = parse::<Changes>(call.body)?.applied_to(Properties::new());
    let outline = Outline::of(plugins, &sent);
    if let Some(class) = sent.get("connector.class").filter(|_| outline.connector.is_none()) {
        return Err(Failure::bad_request(missing_connector(class)));
    }
    let is_named = |own| plugins.connector(call.segment("plugin")).is_some_and(|named| Arc::ptr_eq(named, own));
    if !outline.connector.as_ref().is_some_and(is_named) {
        let message = "connector.class and the path must name the same connector of /connector-plugins";
        return Err(Failure::bad_request(message));
    }

    let problems = problems_of(call, &sent).await?;
    let mut body = validation_json(plugins, &outline, &secrets::mask(plugins, &sent), &problems);
    warnings::add_to(&mut body, plugins, &sent);
    ok(&body)
}

/// What would be wrong if the caller stored a configuration.
async fn problems_of(call: &Call<'_>, sent: &Properties) -> Result<Vec<Problem>, Failure> {
    let plugins = call.worker.plugins();
    let name = sent.get("name").filter(|name| !name.is_empty());
    if let Some(name) = name {
        call.admit_to(Action::Manage, name).await?;
    }

    let stored = name.and_then(|name| call.worker.info(name).ok());
    let ownership = edits::ownership_after(call, stored.as_ref(), sent, &edits::Edit::Replace).await?;
    let config = match secrets::restore(plugins, sent.clone(), stored.as_ref().map(|stored| &stored.config)) {
        Ok(config) => config,
        Err(problems) => return Ok(problems),
    };

    let review = call.worker.review(config.clone(), ownership).await?;
    call.exceeded.set(review.exceeds_scope.then_some(Limit::Scope));

    let redact = |problem: Problem| Problem { message: secrets::redact(plugins, &config, &problem.message), ..problem };
    Ok(review.problems.into_iter().map(redact).collect())
}

fn validation_json(plugins: &Plugins, outline: &Outline, masked: &Properties, problems: &[Problem]) -> Value {
    let mut errors = BTreeMap::<_, Vec<_>>::new();
    for problem in problems {
        errors.entry(problem.key.as_str()).or_default().push(&problem.message);
    }

    let entry = |field: &Field, errors: Vec<&String>| {
        let value = json!({
            "name": field.name,
            "value": masked.get(&field.name).map(String::as_str).or(field.key.default),
            "recommended_values": field.choices(plugins),
            "errors": errors,
            "visible": true,
        });
        json!({ "definition": field.definition(), "value": value })
    };
    let fields = fields(outline, masked);
    let mut configs: Vec<_> =
        fields.iter().map(|field| entry(field, errors.remove(&*field.name).unwrap_or_default())).collect();

    // The remaining errors are about keys that have no field.
    for (name, errors) in errors {
        let key = outline.key(name).unwrap_or(&UNKNOWN_KEY);
        configs.push(entry(&Field { name: name.to_owned(), key, group: "Common", order: configs.len() + 1 }, errors));
    }
    let mut groups: Vec<_> = fields.iter().map(|field| field.group).collect();
    groups.dedup();
    json!({ "name": masked["connector.class"], "error_count": problems.len(), "groups": groups, "configs": configs })
}

/// Every plug-in, with Java's name for its kind.
fn catalog(plugins: &Plugins) -> Vec<(&'static str, Description)> {
    let connectors =
        plugins.connectors.iter().map(|connector| (type_name(Some(connector.direction())), *connector.description()));
    connectors
        .chain(plugins.converters.iter().map(|plugin| ("converter", plugin.description)))
        .chain(plugins.header_converters.iter().map(|plugin| ("header_converter", plugin.description)))
        .chain(plugins.transforms.iter().map(|plugin| ("transformation", plugin.description)))
        .chain(plugins.predicates.iter().map(|plugin| ("predicate", plugin.description)))
        .collect()
}

/// The keys of an outline, each under the name that `config` uses for it.
fn fields<'a>(outline: &'a Outline, config: &Properties) -> Vec<Field<'a>> {
    let mut fields = Vec::<Field>::new();
    for section in &outline.sections {
        for key in section.keys.iter().filter(|key| is_offered(key)) {
            let full = |name| format!("{}{name}", section.prefix);
            let name = key.names().map(full).find(|name| config.contains_key(name)).unwrap_or_else(|| full(key.name));
            if fields.iter().all(|field| field.name != name) {
                let previous = fields.last().filter(|previous| previous.group == section.group);
                let order = previous.map_or(1, |previous| previous.order + 1);
                fields.push(Field { name, key, group: &section.group, order });
            }
        }
    }
    fields
}

/// Whether a form has a field for the key.
fn is_offered(key: &Key) -> bool {
    key.has_effect() && !key.name.ends_with('*')
}

impl Field<'_> {
    fn definition(&self) -> Value {
        let importance = match self.key.importance {
            Importance::High => "HIGH",
            Importance::Medium => "MEDIUM",
            Importance::Low => "LOW",
        };
        json!({
            "name": self.name,
            "type": self.key.ty.in_kafka().name().to_uppercase(),
            "required": self.key.presence == Presence::Required,
            "default_value": self.key.default,
            "importance": importance,
            "documentation": self.key.doc,
            "group": self.group,
            "order_in_group": self.order,
            "width": "NONE",
            "display_name": self.name,
            "dependents": [],
        })
    }

    fn choices(&self, plugins: &Plugins) -> Vec<&'static str> {
        let kind = match (self.key.ty, self.name.split_once('.')) {
            (KeyType::Choice(words), _) => return words.to_vec(),
            (KeyType::Class, Some(("key" | "value", "converter"))) => "converter",
            (KeyType::Class, Some(("header", "converter"))) => "header_converter",
            (KeyType::Class, Some(("transforms", _))) if self.key.name == "type" => "transformation",
            (KeyType::Class, Some(("predicates", _))) if self.key.name == "type" => "predicate",
            _ => return Vec::new(),
        };
        catalog(plugins).into_iter().filter(|(own, _)| *own == kind).map(|(_, plugin)| plugin.class()).collect()
    }
}
