//! The fields of each quickstart. Those that tutorials join on share their values.

use super::Values::{Between, Counter, Dictionary, List, OneOf, Record, Text};
use super::{Quickstart, Values};

/// 2025-01-01T00:00:00Z.
const START_MS: i64 = 1_735_689_600_000;

const TIME_MS: Values = Between("long", START_MS, START_MS + 365 * highwater_calendar::DAY_MS);
const CLOCK: Values = Counter("timestamp", START_MS, 30_000);
const DATE: Values = Between("date", 20_089, 20_454);
const USER: Values = Text("User_[1-9]");
const REGION: Values = Text("Region_[1-9]");
const GENDER: Values = Text("FEMALE|MALE|OTHER");
const FIRST_NAME: Values = Text("Amara|Bruno|Chen|Dalia|Emil|Farah|Goran|Hana");
const LAST_NAME: Values = Text("(Ash|Brook|Fair|Stone)(field|ford|wood)");
const CITY: Values = Text("(Alder|Heron|Willow)(bridge|mouth|port)");
const STATE: Values = Text("IA|ME|OR|TX|VT");
const IP: Values = Text("192[.]0[.]2[.][1-4][0-9]");
const ITEM: Values = Text("anorak|compass|kettle|lantern|paddle");
const STORE: Values = Between("int", 1, 9);
const SHOE: Values = Text("shoe-[1-5][0-9]");
const CUSTOMER: Values = Text("customer-[1-9][0-9]");
const VEHICLE: Values = Between("int", 1000, 1200);
const GAME: Values = Between("int", 1000, 1050);
const PLAYER: Values = Between("int", 1000, 1100);

const ORDER_LINE: Values = Record(
    "order_line",
    &[
        ("product_id", Between("int", 1, 4)),
        ("category", Text("pizza|salad|drink")),
        ("quantity", Between("int", 1, 4)),
        ("unit_price", Between("double", 2, 12)),
        ("net_price", Between("double", 6, 24)),
    ],
);
const STATUS: Values = Record("clickstream.codes", &[("code", Between("int", 200, 600)), ("definition", Text("OK"))]);

const ORDER_LINES: &str = r#"[
    {"product_id": 1, "category": "pizza", "quantity": 2, "unit_price": 11.5, "net_price": 23.0},
    {"product_id": 2, "category": "salad", "quantity": 1, "unit_price": 6.25, "net_price": 6.25},
    {"product_id": 3, "category": "drink", "quantity": 3, "unit_price": 2.5, "net_price": 7.5}]"#;
const STATUSES: &str = r#"[
    {"code": 200, "definition": "OK"}, {"code": 302, "definition": "Found"},
    {"code": 404, "definition": "Not Found"}, {"code": 500, "definition": "Internal Server Error"}]"#;
const CONTACTS: &str = r#"[
    {"phone": "2025550114", "city": "Alderport", "state": "OR", "zipcode": "97999"},
    {"phone": "2025550172", "city": "Heronmouth", "state": "TX", "zipcode": "77999"}]"#;

pub(crate) const QUICKSTARTS: &[Quickstart] = &[
    Quickstart {
        name: "users",
        key: "userid",
        values: Record(
            "ksql.users",
            &[("registertime", TIME_MS), ("userid", USER), ("regionid", REGION), ("gender", GENDER)],
        ),
    },
    Quickstart {
        name: "users_",
        key: "userid",
        values: Record(
            "ksql.users",
            &[
                ("registertime", TIME_MS),
                ("userid", USER),
                ("regionid", REGION),
                ("gender", GENDER),
                ("interests", List(&Text("Chess|Cooking|Rowing|Travel"))),
                ("contactinfo", OneOf(&Dictionary, CONTACTS)),
            ],
        ),
    },
    Quickstart {
        name: "pageviews",
        key: "viewtime",
        values: Record(
            "ksql.pageviews",
            &[("viewtime", Counter("long", 1, 10)), ("userid", USER), ("pageid", Text("Page_[1-9][0-9]"))],
        ),
    },
    Quickstart {
        name: "orders",
        key: "orderid",
        values: Record(
            "ksql.orders",
            &[
                ("ordertime", TIME_MS),
                ("orderid", Counter("int", 0, 1)),
                ("itemid", Text("Item_[1-9][0-9]?")),
                ("orderunits", Between("double", 1, 12)),
                (
                    "address",
                    Record(
                        "address",
                        &[("city", CITY), ("state", STATE), ("zipcode", Between("long", 10_000, 90_000))],
                    ),
                ),
            ],
        ),
    },
    Quickstart {
        name: "ratings",
        key: "rating_id",
        values: Record(
            "ksql.ratings",
            &[
                ("rating_id", Counter("long", 1, 1)),
                ("user_id", Between("int", 1, 21)),
                ("stars", Between("int", 1, 6)),
                ("route_id", Between("int", 1, 5000)),
                ("rating_time", Counter("long", START_MS, 250)),
                ("channel", Text("web|android|iOS|iOS-test")),
                ("message", Text("the (crew|seat|meal|boarding) was (excellent|fine|disappointing)")),
            ],
        ),
    },
    Quickstart {
        name: "stock_trades",
        key: "symbol",
        values: Record(
            "ksql.StockTrade",
            &[
                ("side", Text("BUY|SELL")),
                ("quantity", Between("int", 1, 4000)),
                ("symbol", Text("Q(DAM|EBB|FLO|TID|WAV)")),
                ("price", Between("int", 10, 900)),
                ("account", Text("ACC10[1-4]")),
                ("userid", USER),
            ],
        ),
    },
    Quickstart {
        name: "clickstream",
        key: "ip",
        values: Record(
            "clickstream.events",
            &[
                ("ip", IP),
                ("userid", Between("int", 1, 40)),
                ("remote_user", Text("-")),
                ("time", Counter("string", 1, 10)),
                ("_time", Counter("long", 1, 10)),
                ("request", Text("GET /(home|search|cart|help)[.]html HTTP/1[.]1")),
                ("status", Text("200|302|404|500")),
                ("bytes", Text("[1-9][0-9]{2,3}")),
                ("referrer", Text("-")),
                ("agent", Text("Example(Browser|Bot)/[1-3][.]0")),
            ],
        ),
    },
    Quickstart { name: "clickstream_codes", key: "code", values: OneOf(&STATUS, STATUSES) },
    Quickstart {
        name: "clickstream_users",
        key: "user_id",
        values: Record(
            "clickstream.users",
            &[
                ("user_id", Counter("int", 1, 1)),
                ("username", Text("(heron|otter|pike|tern)[1-9][0-9]")),
                ("registered_at", TIME_MS),
                ("first_name", FIRST_NAME),
                ("last_name", LAST_NAME),
                ("city", CITY),
                ("level", Text("Silver|Gold|Platinum")),
            ],
        ),
    },
    Quickstart {
        name: "inventory",
        key: "id",
        values: Record(
            "ksql.inventory",
            &[
                ("id", Counter("long", 0, 1)),
                ("quantity", Between("long", 0, 500)),
                ("productid", Counter("long", 0, 1)),
            ],
        ),
    },
    Quickstart {
        name: "product",
        key: "id",
        values: Record(
            "ksql.product",
            &[
                ("id", Counter("long", 0, 1)),
                ("name", ITEM),
                ("description", Text("(light|sturdy|compact) and (washable|waterproof)")),
                ("price", Between("double", 2, 200)),
            ],
        ),
    },
    Quickstart {
        name: "purchases",
        key: "id",
        values: Record(
            "datagen.example.purchase",
            &[
                ("id", Counter("long", 0, 1)),
                ("item_type", ITEM),
                ("quantity", Between("long", 1, 8)),
                ("price_per_unit", Between("decimal", 5, 80)),
            ],
        ),
    },
    Quickstart {
        name: "transactions",
        key: "transaction_id",
        values: Record(
            "datagen.example.transactions",
            &[
                ("transaction_id", Counter("long", 1, 1)),
                ("card_id", Between("long", 1, 25)),
                ("user_id", USER),
                ("purchase_id", Counter("long", 0, 1)),
                ("store_id", STORE),
            ],
        ),
    },
    Quickstart {
        name: "stores",
        key: "store_id",
        values: Record("datagen.example.stores", &[("store_id", STORE), ("city", CITY), ("state", STATE)]),
    },
    Quickstart {
        name: "credit_cards",
        key: "card_id",
        values: Record(
            "datagen.example.users",
            &[
                ("card_id", Between("int", 1, 25)),
                ("card_number", Between("long", 9_999_000_000_000_000, 9_999_000_100_000_000)),
                ("cvv", Between("int", 100, 1000)),
                ("expiration_date", Text("0[1-9]/3[0-5]")),
            ],
        ),
    },
    Quickstart {
        name: "pizza_orders",
        key: "store_id",
        values: Record(
            "pizza_orders.pizza_orders",
            &[
                ("store_id", STORE),
                ("store_order_id", Counter("int", 1000, 1)),
                ("coupon_code", Between("int", 1000, 1500)),
                ("date", DATE),
                ("status", Text("accepted")),
                ("order_lines", List(&OneOf(&ORDER_LINE, ORDER_LINES))),
            ],
        ),
    },
    Quickstart {
        name: "pizza_orders_completed",
        key: "store_id",
        values: Record(
            "pizza_orders.pizza_orders_completed",
            &[
                ("store_id", STORE),
                ("store_order_id", Counter("int", 1000, 2)),
                ("date", DATE),
                ("status", Text("completed")),
                ("rack_time_secs", Between("int", 60, 300)),
                ("order_delivery_time_secs", Between("int", 600, 2400)),
            ],
        ),
    },
    Quickstart {
        name: "pizza_orders_cancelled",
        key: "store_id",
        values: Record(
            "pizza_orders.pizza_orders_cancelled",
            &[
                ("store_id", STORE),
                ("store_order_id", Counter("int", 1001, 2)),
                ("date", DATE),
                ("status", Text("cancelled")),
            ],
        ),
    },
    Quickstart {
        name: "shoes",
        key: "id",
        values: Record(
            "shoes.shoe_product",
            &[
                ("id", SHOE),
                ("brand", Text("Ebbstep|Fordwell|Quayline")),
                ("name", Text("(Trail|Court|Deck) [1-9]00")),
                ("sale_price", Between("int", 3000, 18_000)),
                ("rating", Between("double", 1, 5)),
            ],
        ),
    },
    Quickstart {
        name: "shoe_customers",
        key: "id",
        values: Record(
            "shoes.shoe_customers",
            &[
                ("id", CUSTOMER),
                ("first_name", FIRST_NAME),
                ("last_name", LAST_NAME),
                ("email", Text("[a-z]{6}@example[.]com")),
                ("phone", Text("202-555-01[0-9]{2}")),
                ("street_address", Text("[1-9][0-9] (Mill|Ferry|Canal) Road")),
                ("state", STATE),
                ("zip_code", Text("[1-8][0-9]{4}")),
                ("country", Text("United States")),
                ("country_code", Text("US")),
            ],
        ),
    },
    Quickstart {
        name: "shoe_orders",
        key: "order_id",
        values: Record(
            "shoes.shoe_orders",
            &[("order_id", Counter("int", 1000, 1)), ("product_id", SHOE), ("customer_id", CUSTOMER), ("ts", CLOCK)],
        ),
    },
    Quickstart {
        name: "shoe_clickstream",
        key: "product_id",
        values: Record(
            "shoes.shoe_clickstream",
            &[
                ("product_id", SHOE),
                ("user_id", CUSTOMER),
                ("view_time", Between("int", 5, 180)),
                ("page_url", Text("https://shop[.]example/[a-z]{6}")),
                ("ip", IP),
                ("ts", CLOCK),
            ],
        ),
    },
    Quickstart {
        name: "fleet_mgmt_description",
        key: "vehicle_id",
        values: Record(
            "fleet_mgmt.fleet_mgmt_description",
            &[("vehicle_id", VEHICLE), ("driver_name", FIRST_NAME), ("license_plate", Text("[A-Z]{3}-[0-9]{4}"))],
        ),
    },
    Quickstart {
        name: "fleet_mgmt_location",
        key: "vehicle_id",
        values: Record(
            "fleet_mgmt.fleet_mgmt_location",
            &[
                ("vehicle_id", VEHICLE),
                (
                    "location",
                    Record(
                        "location",
                        &[("latitude", Between("double", 40, 42)), ("longitude", Between("double", -95, -92))],
                    ),
                ),
                ("ts", CLOCK),
            ],
        ),
    },
    Quickstart {
        name: "fleet_mgmt_sensors",
        key: "vehicle_id",
        values: Record(
            "fleet_mgmt.fleet_mgmt_sensors",
            &[
                ("vehicle_id", VEHICLE),
                ("engine_temperature", Between("int", 160, 240)),
                ("average_rpm", Between("int", 900, 4500)),
            ],
        ),
    },
    Quickstart {
        name: "gaming_games",
        key: "id",
        values: Record(
            "gaming.gaming_games",
            &[("id", GAME), ("room_name", Text("(Harbor|Lagoon|Reef) [1-9]")), ("created_date", CLOCK)],
        ),
    },
    Quickstart {
        name: "gaming_players",
        key: "player_id",
        values: Record("gaming.gaming_players", &[("player_id", PLAYER), ("player_name", FIRST_NAME), ("ip", IP)]),
    },
    Quickstart {
        name: "gaming_player_activity",
        key: "player_id",
        values: Record(
            "gaming.gaming_player_activity",
            &[
                ("player_id", PLAYER),
                ("game_room_id", GAME),
                ("points", Between("int", 1, 600)),
                ("coordinates", Text(r"\[[1-9][0-9],[1-9][0-9]\]")),
            ],
        ),
    },
];
