# SPDX-License-Identifier: Apache-2.0
"""The command in a refusal grants what the refused operation needs, and no more."""
import re
import shlex

import pytest

from support.cli_run import bad, good
from support.web_client import Web
from test_manage_rights import CONFIG, PASSWORD, Site

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


@pytest.fixture
def site(make_server):
    site = Site(make_server(config=CONFIG + '\nweb { listen: "127.0.0.1:-1" }\n', jetstream=True), None)
    good(site.run("root", "station", "add", "orders", "--no-protect", "--dead-letters", "all"))
    good(site.run("root", "group", "add", "orders", "mail"))
    good(site.run("root", "queue", "add", "mails"))
    good(site.run("root", "job", "add", "mails", "x", "--id", "k1"))
    return site


def follow(site, refusal, expected):
    """Runs the command of the refusal, whose options must be the expected ones."""
    assert "missing right" not in refusal
    [command] = set(re.findall(r"\(to grant it: thebes ([^)]*)\)", refusal))
    assert command == f"user set ann {expected}"
    good(site.run("root", *shlex.split(command)))


@pytest.mark.parametrize("line, grant", [
    ("produce orders x", "--write other,orders"),
    ("job add mails x", "--write other,mails"),
    ("job cancel mails k1", "--write other,mails"),
    ("schedule add mails nightly x --cron @daily", "--write other,mails"),
    ("station add new", "--write other,new"),
    ("station set orders --max-age 9d -y", "--manage orders"),
    ("station rm orders -y", "--manage orders"),
    ("queue purge mails -y", "--manage mails"),
    ("group rm orders mail -y", "--manage orders"),
    ("tail orders", "--read orders"),
])
def test_a_user_without_any_permission_on_the_station_is_advised_the_one_it_needs(site, line, grant):
    site.add_user("ann", "--write", "other")
    code, _, err = site.run("ann", *line.split())
    assert code == 1, err
    follow(site, err, grant)
    code, _, err = site.run("ann", *line.split())
    assert code == 0, err


def test_users_of_the_file_and_denied_users_are_not_advised_to_read(site):
    bad(site.run("filed", "produce", "mails", "x"), 1, "add mails to write_stations")
    site.add_user("ann", "--write", "orders*", "--deny-write", "orders")
    code, _, err = site.run("ann", "produce", "orders", "x")
    assert code == 1 and "write station orders (a deny-write entry forbids it)" in err and "--read" not in err


def test_a_reader_of_one_group_is_advised_to_name_it_or_to_read(site):
    site.add_user("ann", "--read", "orders/mail,mails/workers")
    bad(site.run("ann", "dlq", "ls", "orders"), 1, "-g GROUP")
    good(site.run("ann", "dlq", "ls", "orders", "-g", "mail"))
    follow(site, site.run("ann", "job", "get", "mails", "k1")[2], "--read orders/mail,mails/workers,mails")
    assert "waiting" in site.run("ann", "job", "get", "mails", "k1")[1]


def test_a_resend_to_the_station_names_the_permission_in_a_sentence(site):
    good(site.run("root", "produce", "orders", "x"))
    good(site.run("root", "consume", "orders", "-g", "mail", "--count", "1", "--no-ack"))
    good(site.run("root", "group", "give-up", "orders", "mail", "1"))
    site.add_user("ann", "--read", "orders")
    line = ("dlq", "resend", "orders", "1", "--to-station")
    follow(site, "".join(site.run("ann", *line)[1:]), "--write orders")
    good(site.run("ann", *line))


def test_rest_advises_the_permission_for_the_route(site):
    site.add_user("ann", "--write", "other", "--read", "orders/g")
    web = Web(site.server, "ann", PASSWORD)
    for request, grant in (
            (lambda: web.post("stations/mails/messages", data=b"x"), "--write other,mails"),
            (lambda: web.post("stations/orders/messages", data=b"x"), "--write other,mails,orders"),
            (lambda: web.post("/stations/orders/consume/batch",
                              json={"consumer_name": "c", "consumer_group": "g", "batch_max_wait_time_ms": 1}),
             "--read orders/g,orders/g-rest-gateway")):
        answer = request()
        assert answer.status == 403, answer
        follow(site, answer.body.decode(), grant)
        assert request().status == 200

    good(site.run("root", "user", "set", "ann", "--read", "orders"))
    follow(site, web.delete("stations/orders/groups/mail", params={"accept_loss": "true"}).message, "--manage orders")
    assert web.delete("stations/orders/groups/mail", params={"accept_loss": "true"}).status == 200
