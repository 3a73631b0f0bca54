"""How rows of SQLAlchemy and SQLModel are taken apart, made again and added to the caller's session."""

from collections.abc import Callable, Iterator
from typing import Any

from sqlalchemy.ext.mutable import Mutable
from sqlalchemy.orm import class_mapper
from sqlalchemy.orm.attributes import instance_state, set_committed_value
from sqlalchemy.orm.collections import collection_adapter
from sqlalchemy.orm.util import LoaderCriteriaOption

from groupcache import _sources
from groupcache._errors import CodecError
from groupcache._layouts import Reading, Row

_INTERNAL = ("_sa_", "_AssociationProxy_")


class SqlAlchemyRow(Row):
    """A row with its loaded columns and relationships. The others load when they are read, as usual."""

    def __init__(self, cls: Any) -> None:
        super().__init__(cls)
        self._mapper = class_mapper(cls)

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

    def reader(self, reading: Reading) -> Callable[[list[Any]], Any]:
        new_instance = self._mapper.class_manager.new_instance
        has_listeners = bool(self._mapper.class_manager.dispatch.load)
        identity_class = self._mapper.identity_key_from_primary_key(())[0]
        columns = set(self._mapper.column_attrs.keys())
        relationships = set(self._mapper.relationships.keys())
        convert = reading.convert
        sessions = reading.sessions
        objects = reading.objects
        saved_rows = reading.saved_rows

        def read(node: list[Any]) -> Any:
            _, position, key, attributes = node
            known = None
            if key is not None:
                # The most common key is one number or string, without an identity token.
                if len(key) == 3 and key[1] is None and type(key[2]) is not list:
                    key = (identity_class, (key[2],), None)
                else:
                    token, *parts = convert(key)
                    key = (identity_class, tuple(parts), token)
                if sessions and position is not None:
                    known = sessions[position].identity_map.get(key)
            row = new_instance() if known is None else known
            objects.append(row)
            for name, item in attributes.items():
                if type(item) is list:
                    attributes[name] = convert(item)
            if known is not None:
                reading.last_steps.append((self._complete, row, attributes))
            elif attributes.keys() == columns and not has_listeners:
                row.__dict__.update(attributes)
            else:
                self.fill(row, [{name: item for name, item in attributes.items() if name not in relationships}])
                if key is not None:
                    instance_state(row).expired_attributes = columns - attributes.keys()
                if has_listeners or not relationships.isdisjoint(attributes):
                    reading.last_steps.append((finish, row, attributes))
            if key is not None:
                state = instance_state(row)
                state.key = key
                if key[2] is not None:
                    state.identity_token = key[2]
                saved_rows[position].append(state)
            return row

        def finish(row: Any, attributes: dict[str, Any]) -> None:
            for name in relationships.intersection(attributes):
                set_committed_value(row, name, attributes[name])
            if has_listeners:
                # As after Session.merge, this runs reconstructors, and tracks changes in mutable columns.
                state = instance_state(row)
                state.manager.dispatch.load(state, None)
                # The function may have changed what a reconstructor sets.
                state.dict.update(self._unmapped(attributes))

        return read

    def has_any(self, session: Any, states: list[Any]) -> bool:
        # A running getter must also learn of the rows that the session lacks.
        if not session.identity_map and not _sources.running.get():
            return False
        return any(session.identity_map.get(state.key) is not None for state in states)

    def add_all(self, session: Any, states: list[Any]) -> None:
        """Adds them as a query does, because Session.add takes longer than loading a row."""
        events = session.dispatch
        needs_add = is_observed = bool(events.before_attach or events.after_attach or events.detached_to_persistent)
        # This begins one.
        needs_add |= not session.in_transaction()
        session_id = session.hash_key
        register = session.identity_map._add_unpresent
        for state in states:
            if state.session_id is not None:
                continue
            if needs_add or state.modified:
                session.add(state.obj())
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

    def _complete(self, value: Any, attributes: dict[str, Any]) -> None:
        """Sets only what the object has not loaded, as a query does."""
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
