"""How rows of SQLAlchemy and SQLModel are taken apart, made again and added to the caller's session."""

from collections.abc import Iterator
from typing import Any

from sqlalchemy.ext.mutable import Mutable
from sqlalchemy.orm import class_mapper
from sqlalchemy.orm.attributes import instance_state, set_committed_value
from sqlalchemy.orm.collections import collection_adapter
from sqlalchemy.orm.util import LoaderCriteriaOption

from groupcache import _sources
from groupcache._errors import CodecError
from groupcache._layouts import Row

_INTERNAL = ("_sa_", "_AssociationProxy_")


class SqlAlchemyRow(Row):
    """A row with its loaded columns and relationships. The others load when they are read, as usual."""

    def __init__(self, cls: Any) -> None:
        super().__init__(cls)
        self._mapper = class_mapper(cls)
        self._manager = self._mapper.class_manager
        self._identity_class = self._mapper.identity_key_from_primary_key(())[0]
        self._read_columns()

    def shape(self) -> str:
        columns = self._mapper.column_attrs
        return repr(sorted((column.key, type(column.columns[0].type).__name__) for column in columns))

    def session_of(self, value: Any) -> Any:
        return instance_state(value).session

    def arguments(self, value: Any) -> Any:
        state = instance_state(value)
        name = self.cls.__name__
        if state.transient:
            if any(state.dict.get(relationship.key) for relationship in self._mapper.relationships):
                raise CodecError(f"it contains an unsaved {name} with related rows")
            return None
        if state.key is None or state.modified or state.was_deleted:
            raise CodecError(f"it contains a {name} with unsaved changes")
        if state.session and (filtered := _filtered_later(state)):
            raise CodecError(
                f"{name}.{min(filtered)} could load without its and_() or with_loader_criteria: load it, and close the"
                " session or use expire_on_commit=False"
            )
        return (state.identity_token, *state.key[1])

    def identity(self, arguments: list[Any]) -> Any:
        return (self._identity_class, tuple(arguments[1:]), arguments[0])

    def create(self, arguments: Any) -> Any:
        row = self._manager.new_instance()
        if arguments is not None:
            state = instance_state(row)
            state.key = arguments
            state.identity_token = arguments[2]
        return row

    def find(self, session: Any, identity: Any) -> Any:
        return session.identity_map.get(identity)

    def has_any(self, session: Any, rows: list[Any]) -> bool:
        # A running getter must also learn of the rows that the session lacks.
        if not session.identity_map and not _sources.running.get():
            return False
        return any(session.identity_map.get(instance_state(row).key) is not None for row in rows)

    def add_all(self, session: Any, rows: list[Any]) -> None:
        """Adds them as a query does, because Session.add takes longer than loading a row."""
        events = session.dispatch
        needs_add = is_observed = bool(events.before_attach or events.after_attach or events.detached_to_persistent)
        # This begins one.
        needs_add |= not session.in_transaction()
        session_id = session.hash_key
        register = session.identity_map._add_unpresent
        for row in rows:
            state = instance_state(row)
            if state.session_id is not None:
                continue
            if needs_add or state.modified:
                session.add(row)
                needs_add = is_observed
            else:
                state.session_id = session_id
                register(state, state.key)

    def attributes(self, value: Any) -> dict[str, Any]:
        found = {}
        for name, item in super().attributes(value).items():
            if name.startswith(_INTERNAL) or name in self._mapper.composites:
                continue
            if name in self._mapper.relationships and self._mapper.relationships[name].uselist:
                found[name] = list(collection_adapter(item))
            else:
                found[name] = _untracked(item)
        return found

    def fill_columns(self, value: Any, attributes: dict[str, Any]) -> bool:
        if self._mapper.column_attrs is not self._column_attrs:
            self._read_columns()
        names = attributes.keys()
        if names == self._columns:
            value.__dict__.update(attributes)
            return bool(self._manager.dispatch.load)
        others = names - self._columns - self._slots.keys()
        relationships = others.intersection(self._mapper.relationships.keys()) if others else others
        self.fill(value, [{name: item for name, item in attributes.items() if name not in relationships}])
        row = instance_state(value)
        if row.key is not None:
            row.expired_attributes = self._columns - names
        return bool(relationships or self._manager.dispatch.load)

    def finish(self, value: Any, attributes: dict[str, Any]) -> None:
        row = instance_state(value)
        relationships = self._mapper.relationships
        for name, item in attributes.items():
            if name not in self._columns and name in relationships:
                set_committed_value(value, name, item)
        if not self._manager.dispatch.load:
            return
        # As after Session.merge, this runs reconstructors, and tracks changes in mutable columns.
        row.manager.dispatch.load(row, None)
        # The function may have changed what a reconstructor sets.
        row.dict.update(self._unmapped(attributes))

    def complete(self, value: Any, attributes: dict[str, Any]) -> None:
        row = instance_state(value)
        mapped = self._mapper.attrs
        missing = {name: item for name, item in attributes.items() if name not in row.dict and name in mapped}
        for name, item in missing.items():
            set_committed_value(value, name, item)
        if missing and row.session:
            row.manager.dispatch.refresh(row, None, list(missing))
        for name, item in self._unmapped(attributes).items():
            row.dict.setdefault(name, item)

    def _unmapped(self, attributes: dict[str, Any]) -> dict[str, Any]:
        mapped = self._mapper.attrs
        return {name: item for name, item in attributes.items() if name not in mapped and name not in self._slots}

    def _read_columns(self) -> None:
        """A mapper can get more of them later."""
        self._column_attrs = self._mapper.column_attrs
        self._columns = set(self._column_attrs.keys())


def _filtered_later(state: Any) -> set[str]:
    """Returns the relationships that the original would load with a filter, which a hit does not have."""
    relationships = set(state.mapper.relationships.keys()) if state.load_options else set()
    filtered: set[str] = set()
    for option in state.load_options:
        for names, is_kept in _filters(option, relationships):
            filtered |= names if is_kept and state.session.expire_on_commit else names & state.unloaded
    return filtered


def _filters(option: Any, relationships: set[str]) -> Iterator[tuple[set[str], bool]]:
    """Yields the relationships of each filter, and whether it still applies after they have expired."""
    if isinstance(option, LoaderCriteriaOption):
        yield relationships, True
    # The second name is that of SQLAlchemy 1.4.
    for load in getattr(option, "context", None) or getattr(option, "_to_bind", ()):
        if getattr(load, "_extra_criteria", None):
            path = [part.key for part in getattr(load.path, "path", load.path) if hasattr(part, "key")]
            is_kept = dict(load.strategy or ()).get("lazy") not in ("selectin", "subquery")
            yield relationships.intersection(path[-1:]), is_kept


def _untracked(item: Any) -> Any:
    if issubclass(type(item), Mutable):
        for plain in dict, list, set:
            if isinstance(item, plain):
                return plain(item)
    return item
