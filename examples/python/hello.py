import groupcache

cache = groupcache.Client("127.0.0.1:8080")


@cache.cached("users", ttl=600)
def find_user(user_id: int) -> dict[str, str]:
    return {"name": f"user {user_id}"}  # runs once, however many processes ask


print(find_user(42))
find_user.remove(42)  # from here on, no process reads the old value
