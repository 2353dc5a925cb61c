"""Each attempt is made by a new member of a team, so that no other attempt can account for its audit record."""

import contextlib

from attempts import attempts, lists
from harness import wait_for
from inventory import Inventory
from pools import POOLS
from regressions import REGRESSIONS
from rules import RULE_CHECKS
from setting import Platform, Team, ok

# More than any pool has.
ITEMS_MAX = 2000


def check_attempts(own, other, inventory):
    before = other.state()
    expected = []
    wrong = []
    for attempt in attempts(own, other, inventory):
        user = own.member()
        reply = attempt.run(user)
        inventory.cover(reply)
        if reply.status not in (1, 400, 403, 404) or other.private in reply.text.lower():
            wrong.append(f"{attempt.what}: {reply}")
        expected.append((user, attempt, reply))
    assert not wrong, "\n".join(wrong)
    for earlier, later in zip(before, other.state(), strict=True):
        assert earlier == later, f"an attempt has changed\n{earlier}\nto\n{later}"

    def unrecorded():
        denials = [record for record in own.platform.audit_log() if record["outcome"] == "denied"]
        return [f"{user.name}: {attempt.what}: {reply}" for user, attempt, reply in expected
                if attempt.resource and not any(describes(record, user, attempt) for record in denials)]

    wait_for(lambda: "audit records for:\n" + "\n".join(unrecorded()), lambda: not unrecorded(), interval=1)
    other.check_flow()
    print(f"ok: {len(expected)} attempts of {own.name} against {other.name} fail, and the denials are recorded")


def describes(record, user, attempt):
    source = (record["principal"], record["address"], record["interface"])
    subject = f"{record['resource']} {record.get('detail')}".lower()
    return source == (f"User:{user.name}", "127.0.0.1", attempt.interface) and attempt.resource.lower() in subject


def check_lists(own, other, inventory):
    def incomplete():
        replies = list(lists(own.owner))
        for reply in replies:
            assert other.name not in reply.text.lower(), reply
            inventory.cover(reply)
        return [reply for reply in replies if own.name not in reply.text.lower()]

    # Rates and lags appear only with the broker's next sample.
    wait_for(lambda: f"{own.name} in {incomplete()}", lambda: not incomplete(), interval=2)

    def busiest_users():
        busiest = own.owner.http(own.platform.broker, "GET /console/api/top")
        inventory.cover(busiest)
        assert other.name not in busiest.text, busiest
        return {client["user"] for client in ok(busiest)["clients"]}

    # The page has only the last sample, in which the owner may have been idle. Its own requests are in the next.
    assert wait_for("a busy client", busiest_users, interval=0.5) == {own.owner.name}

    overview = own.owner.http(own.platform.broker, "GET /console/api/cluster")
    inventory.cover(overview)
    assert ok(overview)["topics"] == len(ok(own.owner.http(own.platform.broker, "GET /topics"))), overview
    print(f"ok: the lists of {own.name} have nothing of {other.name}")


def check_pool(take, own, other):
    platform = own.platform
    greedy = own.member()
    with contextlib.ExitStack() as held:
        taken = next(count for count in range(ITEMS_MAX) if not take(greedy, own, held))
        assert taken > 0
        assert take(other.owner, other, held), f"{take.__name__}: the other team is shut out"
        assert take(platform.operator, other, held), f"{take.__name__}: an administrator is shut out"
        assert [platform.probe(server) for server in (platform.broker, platform.connect, platform.sql)] == [200] * 3
        other.check_flow()

    def is_recorded():
        return platform.administer(f"audit --json --principal {greedy.name} --outcome throttled")

    wait_for(f"audit record of the rejected {take.__name__}", is_recorded)
    print(f"ok: {other.name} is served while a user of {own.name} holds its {taken} of {take.__name__}")


def main():
    with Platform() as platform:
        platform.start()
        platform.administer("topic create shop-scratch bank-scratch")
        wait_for("invitations", lambda: platform.administer("audit --json").count("InviteService") == 2)
        shop = Team(platform, "shop")
        bank = Team(platform, "bank")

        inventory = Inventory(platform)
        check_attempts(shop, bank, inventory)
        check_lists(shop, bank, inventory)
        check_lists(bank, shop, inventory)
        inventory.check()

        for take in POOLS:
            check_pool(take, shop, bank)
        for check in RULE_CHECKS + REGRESSIONS:
            check(platform, shop, bank)
            print(f"ok: {check.__name__.replace('_', ' ')}")

        logs = [server.log() for server in (platform.broker, platform.connect, platform.sql)]
        for text in [platform.administer("audit --json"), *logs]:
            assert "password-of-" not in text and "taken-over" not in text


main()
