//! The transforms and converters of one task, and its policy for records that they reject.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::PartitionIndex;
use highwater_base::time::WallMs;
use highwater_client_machine::OutgoingRecord;
use highwater_connect_api::model::Value;
use highwater_connect_api::{
    Config, Converter, Data, Error, ErrorKind, Header, HeaderConverter, Key, Origin, Permit, Plugin, Predicate,
    Problem, Properties, Record, Setup, Side, Transform, find_plugin, with_prefix,
};
use highwater_wire::records;

use crate::alternatives::missing_plugin;
use crate::keys::STEP_KEYS;
use crate::outline::STEPS_MAX;
use crate::own_registry::{self, Completed};
use crate::recipe::Recipe;
use crate::waiting::{Backoff, sleep};
use crate::{Host, unknown_protections};

const DEFAULT_CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";
const DEFAULT_HEADER_CONVERTER: &str = "org.apache.kafka.connect.storage.SimpleHeaderConverter";
/// How the keys of a connection to a schema registry start.
const REGISTRY_PREFIXES: [&str; 3] = ["schema.registry.", "basic.auth.", "bearer.auth."];
/// Headers with this prefix carry text from a source to a sink, which no header converter may change.
const VERBATIM_PREFIX: &str = "__highwater.";
/// How the classes end that choose a topic by its name alone.
const ROUTERS: [&str; 2] = [".RegexRouter", ".ByLogicalTableRouter"];
const RETRY_DELAY_MIN: Duration = Duration::from_millis(300);

/// One task's transforms, converters and error policy.
pub(crate) struct Pipeline {
    steps: Vec<Step>,
    key: Instance<dyn Converter>,
    value: Instance<dyn Converter>,
    header: Instance<dyn HeaderConverter>,
    retries: Retries,
}

/// Where the records of one topic go.
pub(crate) struct Route {
    /// The topic that they get, as far as that depends only on the name.
    pub topic: Arc<str>,
    /// Whether it also depends on their content or time.
    pub is_scattered: bool,
}

struct Step {
    transform: Instance<dyn Transform>,
    /// The predicate, and the result of it for which the transform applies.
    condition: Option<(Instance<dyn Predicate>, bool)>,
}

struct Instance<T: ?Sized> {
    class: &'static str,
    plugin: Box<T>,
}

#[derive(Clone, Copy)]
struct Retries {
    timeout: Duration,
    delay_max: Duration,
}

/// An error about one record, and where it has occurred.
#[derive(Clone, Debug)]
pub(crate) struct Fault {
    /// Java's name of the stage.
    pub stage: &'static str,
    pub class: &'static str,
    pub error: Error,
}

impl Pipeline {
    pub fn new(recipe: &Recipe) -> Result<Self, Vec<Problem>> {
        let plugins = &recipe.plugins;
        let common = &recipe.common;
        let key = converter(recipe, &plugins.converters, "key.converter", Side::Key, DEFAULT_CONVERTER);
        let value = converter(recipe, &plugins.converters, "value.converter", Side::Value, DEFAULT_CONVERTER);
        let header =
            converter(recipe, &plugins.header_converters, "header.converter", Side::Value, DEFAULT_HEADER_CONVERTER);

        // A negative timeout means no limit.
        let timeout_ms = common.integer::<i64>("errors.retry.timeout").try_into().unwrap_or(u64::MAX);
        let retries = Retries {
            timeout: Duration::from_millis(timeout_ms),
            delay_max: Duration::from_millis(common.integer("errors.retry.delay.max.ms")),
        };

        match (steps(recipe), key, value, header) {
            (Ok(steps), Ok(key), Ok(value), Ok(header)) => Ok(Self { steps, key, value, header, retries }),
            (steps, key, value, header) => {
                let problems = [steps.err(), key.err(), value.err(), header.err()];
                Err(problems.into_iter().flatten().flatten().collect())
            }
        }
    }

    /// Where the transforms send the records of `topic`.
    pub fn route(&mut self, topic: Arc<str>) -> Result<Route, Error> {
        let mut probe = Record::new(topic, Data::NULL, Data::schemaless(Value::Boolean(true)));
        let mut is_scattered = false;
        for step in &mut self.steps {
            is_scattered |= step.is_router() && step.tests_headers();
            is_scattered |=
                step.transform.plugin.scatters_rows() && (step.tests_headers() || step.applies_to(&probe)?);

            if step.is_router() && step.applies_to(&probe)? {
                probe = step.transform.plugin.apply(probe.clone())?.unwrap_or(probe);
            }
        }
        Ok(Route { topic: probe.topic, is_scattered })
    }

    /// Whether a transform renames topics, and so may merge them.
    pub fn has_router(&self) -> bool {
        self.steps.iter().any(Step::is_router)
    }

    /// Whether a transform may drop records that have rows.
    pub fn has_filter(&self) -> bool {
        self.steps.iter().any(|step| step.transform.class.contains(".Filter"))
    }

    /// Whether a transform reads an outbox, whose rows are events that no truncation takes back.
    pub fn reads_outbox(&self) -> bool {
        self.steps.iter().any(|step| step.transform.class.ends_with(".EventRouter"))
    }

    /// Applies the transforms. `None` means that one has dropped the record.
    pub fn transform(&mut self, mut record: Record) -> Result<Option<Record>, Fault> {
        for step in &mut self.steps {
            let fault = step.transform.fault("TRANSFORMATION");
            if !step.applies_to(&record).map_err(&fault)? {
                continue;
            }
            match step.transform.plugin.apply(record).map_err(fault)? {
                Some(changed) => record = changed,
                None => return Ok(None),
            }
        }
        Ok(Some(record))
    }

    /// Converts a source's record to bytes.
    pub async fn encode(&mut self, host: &Rc<dyn Host>, record: &Record) -> Result<OutgoingRecord, Fault> {
        let retries = self.retries;
        retries.apply(host, async || self.encode_once(record).await).await
    }

    /// Converts a consumed record from bytes.
    pub async fn decode(
        &mut self,
        host: &Rc<dyn Host>,
        topic: &Arc<str>,
        origin: &Origin,
        raw: &records::Record,
    ) -> Result<Record, Fault> {
        let retries = self.retries;
        retries.apply(host, async || self.decode_once(topic, origin, raw).await).await
    }

    async fn encode_once(&mut self, record: &Record) -> Result<OutgoingRecord, Fault> {
        let Self { key, value, header, .. } = self;
        let key_fault = key.fault("KEY_CONVERTER");
        let value_fault = value.fault("VALUE_CONVERTER");
        let header_fault = header.fault("HEADER_CONVERTER");
        let headers = record.headers.iter().map(|entry| Ok((entry.key.clone(), header.encode(entry)?)));
        Ok(OutgoingRecord {
            topic: Arc::clone(&record.topic),
            partition: record.partition.map(PartitionIndex),
            timestamp: record.timestamp.map(WallMs),
            headers: headers.collect::<Result<_, _>>().map_err(header_fault)?,
            key: key.plugin.encode(&record.topic, &record.key).await.map_err(key_fault)?,
            value: value.plugin.encode(&record.topic, &record.value).await.map_err(value_fault)?,
        })
    }

    async fn decode_once(&mut self, topic: &Arc<str>, origin: &Origin, raw: &records::Record) -> Result<Record, Fault> {
        let Self { key, value, header, .. } = self;
        let key_fault = key.fault("KEY_CONVERTER");
        let value_fault = value.fault("VALUE_CONVERTER");
        let header_fault = header.fault("HEADER_CONVERTER");
        let headers = raw
            .headers
            .iter()
            .map(|(key, bytes)| Ok(Header { key: key.clone(), data: header.decode(key, bytes.as_ref())? }));
        Ok(Record {
            topic: Arc::clone(topic),
            partition: Some(origin.partition.index.0),
            timestamp: Some(raw.timestamp).filter(|timestamp| *timestamp >= 0),
            key: key.plugin.decode(topic, raw.key.as_ref()).await.map_err(key_fault)?,
            value: value.plugin.decode(topic, raw.value.as_ref()).await.map_err(value_fault)?,
            headers: headers.collect::<Result<_, _>>().map_err(header_fault)?,
            origin: Some(origin.clone()),
        })
    }
}

impl Step {
    fn is_router(&self) -> bool {
        ROUTERS.iter().any(|end| self.transform.class.ends_with(end))
    }

    /// Whether its predicate tells the rows of one topic apart.
    fn tests_headers(&self) -> bool {
        self.condition.as_ref().is_some_and(|(predicate, _)| predicate.class.ends_with(".HasHeaderKey"))
    }

    fn applies_to(&mut self, record: &Record) -> Result<bool, Error> {
        let Some((predicate, wanted)) = &mut self.condition else { return Ok(true) };
        Ok(predicate.plugin.test(record)? == *wanted)
    }
}

impl<T: ?Sized> Instance<T> {
    fn fault(&self, stage: &'static str) -> impl Fn(Error) -> Fault + use<T> {
        let class = self.class;
        move |error| Fault { stage, class, error }
    }
}

impl Instance<dyn HeaderConverter> {
    fn encode(&mut self, header: &Header) -> Result<Option<Bytes>, Error> {
        match &header.data.value {
            Value::String(text) if header.key.starts_with(VERBATIM_PREFIX) => {
                Ok(Some(Bytes::copy_from_slice(text.as_bytes())))
            }
            Value::Bytes(bytes) if header.key.starts_with(VERBATIM_PREFIX) => Ok(Some(Bytes::copy_from_slice(bytes))),
            _ => self.plugin.encode(&header.data),
        }
    }

    fn decode(&mut self, key: &str, bytes: Option<&Bytes>) -> Result<Data, Error> {
        match bytes.filter(|_| key.starts_with(VERBATIM_PREFIX)).map(|bytes| str::from_utf8(bytes)) {
            Some(Ok(text)) => Ok(Data::schemaless(Value::String(text.into()))),
            Some(Err(_)) | None => self.plugin.decode(bytes),
        }
    }
}

impl Retries {
    async fn apply<T>(
        self,
        host: &Rc<dyn Host>,
        mut attempt: impl AsyncFnMut() -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let mut since = None;
        let mut backoff = Backoff::new(RETRY_DELAY_MIN.min(self.delay_max), self.delay_max);
        loop {
            match attempt().await {
                Err(fault) if fault.error.kind == ErrorKind::Unavailable => {
                    let now = host.now().mono;
                    if now.since(*since.get_or_insert(now)) >= self.timeout {
                        return Err(fault);
                    }
                }
                outcome => return outcome,
            }
            sleep(&**host, backoff.next(&**host)).await;
        }
    }
}

impl Fault {
    /// For a record that a source could not read.
    pub fn unreadable(recipe: &Recipe, error: Error) -> Self {
        Self { stage: "TASK_POLL", class: recipe.connector.description().class(), error }
    }

    /// The error that fails the task, for the record at `place`.
    pub fn into_error(self, place: impl std::fmt::Display) -> Error {
        let simple_name = self.class.rsplit('.').next().unwrap_or_default();
        let error = self.error.about(format_args!("{place}: {simple_name} in stage {}", self.stage));
        match (error.kind, &error.remedy) {
            (ErrorKind::Data, None) => {
                error.with_remedy("Correct the configuration, or skip with errors.tolerance=all.")
            }
            _ => error,
        }
    }
}

/// The connector's converter, or else the worker's. As in Java, the keys of the one never apply to the other.
fn converter<T: ?Sized>(
    recipe: &Recipe,
    plugins: &[Plugin<T>],
    key: &str,
    side: Side,
    default: &str,
) -> Result<Instance<T>, Vec<Problem>> {
    let own_class = recipe.common.optional(key);
    let keys = if own_class.is_some() { recipe.common.properties() } else { &recipe.settings.converters };
    let class = own_class.or(keys.get(key).map(String::as_str)).unwrap_or(default);
    let place = Place { class_key: key, prefix: &format!("{key}."), keys, side, is_workers: own_class.is_none() };
    place.create(plugins, class, recipe)
}

fn steps(recipe: &Recipe) -> Result<Vec<Step>, Vec<Problem>> {
    if let Some(list) = ["transforms", "predicates"].into_iter().find(|key| recipe.common.list(key).len() > STEPS_MAX) {
        return Err(vec![Problem::new(list, format_args!("must have at most {STEPS_MAX} names"))]);
    }
    let mut steps = Vec::new();
    let mut problems = Vec::new();
    for name in recipe.common.list("transforms") {
        match step(recipe, name) {
            Ok(step) => steps.push(step),
            Err(more) => problems.extend(more),
        }
    }
    if problems.is_empty() { Ok(steps) } else { Err(problems) }
}

fn step(recipe: &Recipe, name: &str) -> Result<Step, Vec<Problem>> {
    let (transform, config) = named(recipe, &recipe.plugins.transforms, &format!("transforms.{name}."))?;
    let condition = match config.optional("predicate").filter(|predicate| !predicate.is_empty()) {
        Some(predicate) if recipe.common.list("predicates").contains(&predicate) => {
            let (predicate, _) = named(recipe, &recipe.plugins.predicates, &format!("predicates.{predicate}."))?;
            Some((predicate, !config.boolean("negate")))
        }
        Some(_) => return Err(vec![Problem::new(format!("transforms.{name}.predicate"), "is not in predicates")]),
        None => None,
    };
    Ok(Step { transform, condition })
}

/// The transform or the predicate at a prefix, and the worker's keys there.
fn named<T: ?Sized>(
    recipe: &Recipe,
    plugins: &[Plugin<T>],
    prefix: &str,
) -> Result<(Instance<T>, Config), Vec<Problem>> {
    let keys = recipe.common.properties();
    let config = Config::new(with_prefix(keys, prefix), STEP_KEYS).map_err(|problems| below(prefix, problems))?;
    let class = config.string("type");
    let side = if class.ends_with("$Key") { Side::Key } else { Side::Value };
    let place = Place { class_key: &format!("{prefix}type"), prefix, keys, side, is_workers: false };
    Ok((place.create(plugins, class, recipe)?, config))
}

/// Where in a configuration a plug-in is.
struct Place<'a> {
    class_key: &'a str,
    prefix: &'a str,
    keys: &'a Properties,
    side: Side,
    /// Whether `keys` are the worker's, and not the connector's.
    is_workers: bool,
}

impl Place<'_> {
    fn create<T: ?Sized>(
        self,
        plugins: &[Plugin<T>],
        class: &str,
        recipe: &Recipe,
    ) -> Result<Instance<T>, Vec<Problem>> {
        let Self { class_key, prefix, keys, side, is_workers } = self;
        let plugin = find_plugin(plugins, class, |plugin| &plugin.description)
            .ok_or_else(|| vec![Problem::new(class_key, missing_plugin(class))])?;

        let keys = with_prefix(keys, prefix);
        let completed = own_registry::complete(&plugin.description, keys, &recipe.settings.registry);
        let (keys, is_workers) = match completed {
            Completed::AsWorker(keys) => (keys, true),
            Completed::AsConfigured(keys) => (keys, is_workers),
        };

        // The worker's credentials come with the owner's limits. With the connector's own, the registry decides.
        let context = &recipe.context;
        let access = if is_workers { recipe.settings.operator_access() } else { Arc::clone(recipe.access()) };
        let permit = if is_workers { context.permit.clone() } else { Permit::default() };

        let config = plugin_config(keys, plugin.description.keys);
        let setup = Setup {
            config: config.map_err(|problems| below(prefix, problems))?,
            side,
            access,
            permit,
            is_trial: context.is_trial,
            warnings: context.warnings.clone(),
        };

        let named = plugin.description.classes.iter().find(|known| known.ends_with(class.trim()));
        let class = named.copied().unwrap_or(plugin.description.class());
        let plugin = (plugin.create)(&setup).map_err(|error| vec![Problem::new(class_key, error)])?;
        Ok(Instance { class, plugin })
    }
}

fn plugin_config(properties: Properties, keys: &'static [Key]) -> Result<Config, Vec<Problem>> {
    // Such keys often stay behind when a converter is replaced by one that has no connection to secure.
    let mut relevant = properties.clone();
    if Key::find(keys, "schema.registry.url").is_none() {
        relevant.retain(|name, _| !REGISTRY_PREFIXES.iter().any(|prefix| name.starts_with(prefix)));
    }

    let problems = unknown_protections(&relevant, keys);
    if problems.is_empty() { Config::new(properties, keys) } else { Err(problems) }
}

fn below(prefix: &str, problems: Vec<Problem>) -> Vec<Problem> {
    problems.into_iter().map(|problem| Problem { key: format!("{prefix}{}", problem.key), ..problem }).collect()
}
