"""The runtimes of work.py whose handlers use the models of SQLAlchemy or Django."""

import itertools
from functools import partial

import django
import psycopg
import sqlalchemy
from django.conf import settings
from django.db import connections, models
from psycopg.conninfo import conninfo_to_dict
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, sessionmaker
from work import CONNECT_TIMEOUT, INSERT, Asyncio, Blocking, result_of

import weir
import weir.django

settings.configure()
django.setup()


class DjangoWork(models.Model):
    id = models.TextField(primary_key=True)
    source = models.TextField()

    class Meta:
        app_label, db_table = "scenarios", "work"


class Base(DeclarativeBase):
    pass


class SqlAlchemyWork(Base):
    __tablename__ = "work"
    id: Mapped[str] = mapped_column(primary_key=True)
    source: Mapped[str]


class SqlAlchemy:
    """The pool is a session factory. Handlers that mark events themselves still use psycopg."""

    data_errors = (sqlalchemy.exc.DBAPIError,)
    refusals = (weir.InboxError, sqlalchemy.exc.InvalidRequestError)

    def __init__(self, driver):
        self.driver = driver

    def create_engine(self, create, url, size):
        url = sqlalchemy.make_url(url).set(drivername=f"postgresql+{self.driver}")
        options = {"connect_timeout": CONNECT_TIMEOUT}
        if self.driver == "asyncpg":
            url, options = url.set(query={}), {"timeout": CONNECT_TIMEOUT, "server_settings": dict(url.query)}
        return create(url, pool_size=size, max_overflow=0, connect_args=options)

    async def close_pool(self, factory):
        await result_of(factory.kw["bind"].dispose())

    async def query_pool(self, factory):
        session = factory()
        await self.execute(session, "select 1")
        await result_of(session.close())

    async def execute(self, tx, text, *values):
        if isinstance(tx, Session | AsyncSession):
            await result_of(tx.execute(sqlalchemy.text(text)))
        else:
            await super().execute(tx, text, *values)

    async def insert(self, tx, source, id):
        if isinstance(tx, Session | AsyncSession):
            tx.add(SqlAlchemyWork(source=source, id=id))
            await result_of(tx.commit())
        else:
            await super().insert(tx, source, id)

    async def prepare_insert(self, tx, source, id):
        connection = await result_of(tx.connection())
        return partial(connection.execute, sqlalchemy.insert(SqlAlchemyWork).values(source=source, id=id))


class BlockingSqlAlchemy(SqlAlchemy, Blocking):
    async def open_pool(self, url, size):
        return sessionmaker(self.create_engine(sqlalchemy.create_engine, url, size))


class AsyncSqlAlchemy(SqlAlchemy, Asyncio):
    async def open_pool(self, url, size):
        return async_sessionmaker(self.create_engine(create_async_engine, url, size))


class Django(Blocking):
    """The pool is an alias. Each consumer has its own, because each has its own URL."""

    data_errors = (django.db.DataError,)
    aliases = (f"scenario{number}" for number in itertools.count())

    def __init__(self, has_pool):
        self.has_pool = has_pool

    async def open_pool(self, url, size):
        options, alias = conninfo_to_dict(url, connect_timeout=CONNECT_TIMEOUT), next(self.aliases)
        database = {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname"), "OPTIONS": options}
        if self.has_pool:
            options["pool"] = {"min_size": 0, "max_size": size}
        else:
            database["CONN_MAX_AGE"] = None
        # A new dictionary, because other threads may be iterating over the old one.
        connections.settings = {
            **connections.settings,
            alias: connections.configure_settings({"default": database})["default"],
        }
        return alias

    def create_inbox(self, alias, name):
        return weir.django.create_inbox(name=name, using=alias)

    async def close_pool(self, alias):
        if self.has_pool:
            connections.create_connection(alias).close_pool()

    async def query_pool(self, alias):
        other = connections.create_connection(alias)
        await self.execute(other, "select 1")
        other.close()

    async def execute(self, tx, text, *values):
        with tx.cursor() as cursor:
            cursor.execute(text, values)

    async def insert(self, tx, source, id):
        # In another thread, a model would be outside the transaction.
        if isinstance(tx, psycopg.Connection) or connections[tx.alias] is not tx:
            await self.execute(tx, INSERT, source, id)
        else:
            DjangoWork.objects.using(tx.alias).create(source=source, id=id)


RUNTIMES = {
    "sqlalchemy-psycopg": partial(BlockingSqlAlchemy, "psycopg"),
    "sqlalchemy-psycopg2": partial(BlockingSqlAlchemy, "psycopg2"),
    "sqlalchemy-asyncio": partial(AsyncSqlAlchemy, "psycopg"),
    "sqlalchemy-asyncpg": partial(AsyncSqlAlchemy, "asyncpg"),
    "django": partial(Django, has_pool=False),
    "django-pool": partial(Django, has_pool=True),
}
