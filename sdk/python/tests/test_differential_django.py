"""Service code does the same in Django's inbox as inside `atomic()`, apart from what the inbox reference lists."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any

import pytest
from differential import Run, Services, in_inbox, on_its_own, user
from django.db import IntegrityError, connections, models, transaction
from django.db.models.signals import post_save
from django.utils import timezone
from test_orms import django_database

import weir
import weir.django

type Service = Callable[[str, Run], object]
type Compare = Callable[..., tuple[Run, Run]]


class Cart(models.Model):
    total = models.IntegerField(db_default=0)
    line_count = models.IntegerField(db_default=0)
    objects = models.Manager["Cart"]()
    lines: Any

    class Meta:
        app_label, db_table = "shop", "carts"


class Line(models.Model):
    cart = models.ForeignKey(Cart, models.CASCADE, related_name="lines")
    amount = models.IntegerField()
    objects = models.Manager["Line"]()

    class Meta:
        app_label, db_table = "shop", "lines"


def add(alias: str, amount: int) -> Line:
    return Line.objects.using(alias).create(cart_id=1, amount=amount)


@pytest.fixture(params=[False, pytest.param(True, marks=pytest.mark.release)], ids=["plain", "pool"])
def compare(request: pytest.FixtureRequest, client: weir.Client) -> Iterator[Compare]:
    """Returns the run inside `atomic()`, or else in autocommit mode, and that with the inbox."""

    def compare(service: Service, *, is_atomic: bool = True) -> tuple[Run, Run]:
        own = partial(transaction.atomic(alias)(service) if is_atomic else service, alias)
        inbox = weir.django.create_inbox(name="billing", using=alias)
        return on_its_own(own), in_inbox(client, inbox, lambda _, run: service(alias, run))

    with django_database(request.param) as alias:
        yield compare


same = Services()


@same
def models_read_what_the_database_has_set(alias: str, run: Run) -> None:
    cart = Cart.objects.using(alias).select_for_update().get()
    run.read(add(alias, 10).pk, [each.amount for each in cart.lines.iterator()], cart.line_count)
    Cart.objects.using(alias).update(total=models.F("total") + 5)
    cart.refresh_from_db()
    run.read(cart.total, cart.line_count, Cart.objects.using(alias).create(id=2).total)
    run.read(Line.objects.using(alias).get().cart == cart, cart.lines.get_or_create(amount=10)[1])
    run.read(cart.lines.all().delete())


@same
def nested_blocks_drop_their_work_and_callbacks(alias: str, run: Run) -> None:
    for amount in (10, 10, 20):
        with suppress(IntegrityError), transaction.atomic(alias):
            transaction.on_commit(partial(run.hook, amount), alias)
            add(alias, amount)
    with transaction.atomic(alias):
        transaction.on_commit(partial(run.hook, "undone"), alias)
        add(alias, 30)
        transaction.set_rollback(True, alias)
    with transaction.atomic(alias, savepoint=False):
        add(alias, 40)
    run.hook("end")


@same
def savepoints_by_hand(alias: str, run: Run) -> None:
    for amount, end in ((10, transaction.savepoint_commit), (20, transaction.savepoint_rollback)):
        savepoint: Any = connections[alias].savepoint()
        add(alias, amount)
        end(savepoint, alias)
    run.read(transaction.get_autocommit(alias), transaction.get_rollback(alias), connections[alias].in_atomic_block)


@same
def callbacks_write_and_add_callbacks(alias: str, run: Run) -> None:
    def callback() -> None:
        run.read(connections[alias].in_atomic_block)
        add(alias, 20)
        transaction.on_commit(partial(run.hook, "inner"), alias)

    add(alias, 10)
    transaction.on_commit(lambda: 1 / 0, alias, robust=True)
    transaction.on_commit(callback, alias)
    transaction.on_commit(partial(run.hook, "last"), alias)


@same
def callbacks_see_the_context(alias: str, run: Run) -> None:
    user.set("ann")
    timezone.activate("Asia/Tokyo")
    transaction.on_commit(lambda: run.read(user.get(), timezone.get_current_timezone_name()), alias)


@same
def a_signal_receiver_adds_a_callback(alias: str, run: Run) -> None:
    def receiver(instance: Line, **_: object) -> None:
        run.hook("saved")
        transaction.on_commit(partial(run.hook, instance.amount), alias)

    post_save.connect(receiver, Line)
    add(alias, 10)
    post_save.disconnect(receiver, Line)


@same
def a_failure_runs_no_callback(alias: str, run: Run) -> None:
    with transaction.atomic(alias):
        add(alias, 10)
        transaction.on_commit(partial(run.hook, "job"), alias)
    raise LookupError


@same
def a_commit_by_hand_is_refused(alias: str, run: Run) -> None:
    for end in (transaction.commit, transaction.rollback):
        with pytest.raises(transaction.TransactionManagementError):
            end(alias)
    with connections[alias].cursor() as cursor:
        cursor.execute("insert into lines (cart_id, amount) values (1, %s)", [10])


@same
def a_write_after_the_sql_commit(alias: str, run: Run) -> None:
    add(alias, 10)
    with connections[alias].cursor() as cursor:
        cursor.execute("commit")
    add(alias, 20)


@pytest.mark.parametrize("service", same)
def test_the_same_as_inside_atomic(compare: Compare, service: Service) -> None:
    own, inbox = compare(service)
    assert inbox == own


# The differences that the inbox reference lists.


def test_the_outermost_block_does_not_commit(compare: Compare) -> None:
    def service(alias: str, run: Run) -> None:
        with transaction.atomic(alias):
            add(alias, 10)
            transaction.on_commit(partial(run.hook, "job"), alias)
        run.hook("end")

    own, inbox = compare(service, is_atomic=False)
    assert (own.seen, inbox.seen) == ([("job", [10]), ("end", [10])], [("end", []), ("job", [10])])


def test_a_callback_that_raises_does_not_stop_the_others(compare: Compare) -> None:
    def service(alias: str, run: Run) -> None:
        transaction.on_commit(lambda: [][0], alias)
        transaction.on_commit(partial(run.hook, "job"), alias)

    own, inbox = compare(service)
    assert (own.seen, "IndexError" in own.error) == ([], True)
    assert (inbox.seen, "work was committed" in inbox.error) == ([("job", [])], True)


def test_a_durable_block_says_what_to_write(compare: Compare) -> None:
    def service(alias: str, run: Run) -> None:
        with transaction.atomic(alias, durable=True):
            add(alias, 10)

    own, inbox = compare(service, is_atomic=False)
    assert (own.error, "Write atomic() instead" in inbox.error, inbox.rows) == ("", True, (["{1,0,0}"], []))


def test_a_write_after_the_sql_rollback_is_refused(compare: Compare) -> None:
    def service(alias: str, run: Run) -> None:
        with connections[alias].cursor() as cursor:
            cursor.execute("rollback -- why")
            cursor.execute("insert into lines (cart_id, amount) values (1, 10); commit")

    inbox = compare(service)[1]
    assert (inbox.rows, "rolled back the inbox's transaction" in inbox.error) == ((["{1,0,0}"], []), True)
