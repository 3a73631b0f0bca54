"""A FastAPI application that caches rows of SQLite: uvicorn fastapi_app:app --workers 3"""

import asyncio
import os
import sqlite3
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from typing import Any

from fastapi import FastAPI, HTTPException
from pydantic import BaseModel

import groupcache

cache = groupcache.Client(os.environ.get("GROUPCACHE_ADDRESS", "127.0.0.1:8080"))


class User(BaseModel):
    name: str


def execute(sql: str, *parameters: object) -> Any:
    """Runs and commits one statement, and returns its first row."""
    with closing(sqlite3.connect("fastapi.sqlite3", isolation_level=None)) as database:
        return database.execute(sql, parameters).fetchone()


@cache.cached("users", ttl=600)
async def find_user(user_id: int) -> User | None:
    row = await asyncio.to_thread(execute, "SELECT name FROM users WHERE id = ?", user_id)
    return None if row is None else User(name=row[0])


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    execute("CREATE TABLE IF NOT EXISTS users (id INTEGER PRIMARY KEY, name TEXT)")
    # uvicorn ends its process with a signal, which skips the client's exit handler.
    async with cache:
        yield


app = FastAPI(lifespan=lifespan)


@app.get("/users/{user_id}")
async def get_user(user_id: int) -> User:
    user = await find_user(user_id)
    if user is None:
        raise HTTPException(404)
    return user


@app.put("/users/{user_id}", status_code=204)
async def put_user(user_id: int, user: User) -> None:
    await asyncio.to_thread(execute, "REPLACE INTO users VALUES (?, ?)", user_id, user.name)
    await find_user.remove(user_id)
