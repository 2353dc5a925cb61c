"""Names that become equal in topics and fields."""


def colliding_names_raise_warnings(it):
    it.sql('CREATE TABLE "a b" (id int PRIMARY KEY); CREATE TABLE a_b (id int PRIMARY KEY, "x-y" int, x_y int)')
    it.start({"field.name.adjustment.mode": "avro"})
    it.expect_warnings("other", {"shared topic: db.public.a_b"})
    it.expect_warnings("omitted_column", {"public.a_b"})


CHECKS = [colliding_names_raise_warnings]
