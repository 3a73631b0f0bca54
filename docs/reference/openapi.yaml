openapi: 3.1.0
info:
  title: groupcache HTTP API
  version: v1
  description: >-
    Reads, writes and invalidates keys on the data port of any cache node. docs/http.md has the details.
  license: { name: Apache-2.0, identifier: Apache-2.0 }
servers:
  - url: "{scheme}://{address}"
    variables:
      scheme: { default: http, enum: [http, https] }
      address: { default: "localhost:8080" }
# A node in protected mode, and a cluster that allows anonymous clients, need no token.
security: [{ token: [] }, { password: [] }, {}]

paths:
  /v1/groups/{group}/keys/{key}:
    parameters:
      - $ref: "#/components/parameters/Group"
      - name: key
        in: path
        required: true
        description: Any bytes, percent-encoded. Must not be empty.
        schema: { type: string, minLength: 1 }
      - $ref: "#/components/parameters/Timeout"
    get:
      operationId: get
      summary: Read a value, and load it on a miss
      parameters:
        - $ref: "#/components/parameters/IfNoneMatch"
        - $ref: "#/components/parameters/CacheControl"
        - name: groupcache-load-ms
          in: header
          description: >-
            Offers to load a missing key within this many milliseconds, in a group with the Caller loader. See
            docs/load-tokens.md.
          schema: { type: integer, format: int64, minimum: 1 }
        - name: groupcache-renew-ms
          in: header
          description: With groupcache-load-ms, asks for a token that also expires if it is not renewed for this long
          schema: { type: integer, format: int64, minimum: 1 }
        - { name: If-Modified-Since, in: header, description: Compared with the source's date, schema: { type: string } }
        - { name: Range, in: header, description: One byte range, schema: { type: string } }
        - { name: If-Range, in: header, description: The ETag for which Range applies, schema: { type: string } }
      responses:
        "200":
          description: The value, with the content type that its loader or writer gave it
          headers:
            ETag: { $ref: "#/components/headers/ETag" }
            Age: { $ref: "#/components/headers/Age" }
            Cache-Status: { $ref: "#/components/headers/Cache-Status" }
            groupcache-owner: { $ref: "#/components/headers/groupcache-owner" }
          content: { "*/*": {} }
        "202":
          description: Only with groupcache-load-ms. Read the source now, and POST the result with the token.
          headers:
            groupcache-load-token: { description: Opaque and valid once, required: true, schema: { type: string } }
            groupcache-load-ms:
              description: Milliseconds until the token expires
              required: true
              schema: { type: integer, format: int64, minimum: 0 }
            groupcache-renew-ms:
              description: The token must be renewed within this many milliseconds, each time
              schema: { type: integer, format: int64, minimum: 1 }
            groupcache-max-view-age-ms:
              description: A result whose read began at most this many milliseconds before this response may be returned
              schema: { type: integer, format: int64, minimum: 0 }
        "304":
          description: The value matches If-None-Match, or is not newer than If-Modified-Since
          headers:
            ETag: { $ref: "#/components/headers/ETag" }
            Age: { $ref: "#/components/headers/Age" }
            Cache-Status: { $ref: "#/components/headers/Cache-Status" }
            groupcache-owner: { $ref: "#/components/headers/groupcache-owner" }
        "400":
          $ref: "#/components/responses/Problem"
          description: Unknown group, invalid key or invalid header
        "404":
          $ref: "#/components/responses/Problem"
          description: The key does not exist
        "502":
          $ref: "#/components/responses/Problem"
          description: The loader failed
        "504":
          $ref: "#/components/responses/Problem"
          description: The deadline expired, or the key is not cached and the request forbids a load
        default:
          description: >-
            A problem, or an answer of the source that the node passes on, such as 203 with a value, 204, 403 or 410.
            With Range, also 206 with a part of the value, or 416
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
            "*/*": {}
    head:
      operationId: head
      summary: Like GET, without the body
      parameters:
        - $ref: "#/components/parameters/IfNoneMatch"
        - $ref: "#/components/parameters/CacheControl"
      responses:
        "200":
          description: The key has a value
          headers:
            ETag: { $ref: "#/components/headers/ETag" }
            Age: { $ref: "#/components/headers/Age" }
            Cache-Status: { $ref: "#/components/headers/Cache-Status" }
            groupcache-owner: { $ref: "#/components/headers/groupcache-owner" }
        "304": { description: The value matches If-None-Match }
        "400": { description: "Unknown group, invalid key or invalid header" }
        "404": { description: The key does not exist }
        "502": { description: The loader failed }
        "504": { description: "The deadline expired, or the key is not cached and the request forbids a load" }
        default: { description: Any other status of GET }
    put:
      operationId: set
      summary: Store a value, with the request's content type
      parameters:
        - $ref: "#/components/parameters/Ttl"
        - $ref: "#/components/parameters/SourceVersion"
        - $ref: "#/components/parameters/SurrogateKey"
        - $ref: "#/components/parameters/CacheTag"
        - $ref: "#/components/parameters/IfMatch"
        - $ref: "#/components/parameters/IfNoneMatch"
      requestBody:
        description: The value; may be empty
        content: { application/octet-stream: {}, "*/*": {} }
      responses:
        "204": { description: No node serves the previous value any more }
        "400":
          $ref: "#/components/responses/Problem"
          description: Unknown group, invalid key or invalid header
        "412":
          $ref: "#/components/responses/Problem"
          description: A condition is not met, and nothing has changed
        "413":
          $ref: "#/components/responses/Problem"
          description: The value exceeds the group's limit
        "507":
          $ref: "#/components/responses/Problem"
          description: The group is full and forbids eviction, and nothing has changed
        default: { $ref: "#/components/responses/Problem" }
    post:
      operationId: update
      summary: Perform an atomic operation in a key-value group, or return the result for a load token
      description: Not idempotent. After a timeout or a problem of type `partial`, it may have been applied.
      parameters:
        - $ref: "#/components/parameters/Ttl"
        - $ref: "#/components/parameters/IfMatch"
        - $ref: "#/components/parameters/IfNoneMatch"
        - $ref: "#/components/parameters/SourceVersion"
        - $ref: "#/components/parameters/SurrogateKey"
        - $ref: "#/components/parameters/CacheTag"
        - { name: groupcache-load-token, in: header, description: The token from a GET, schema: { type: string } }
        - name: Prefer
          in: header
          description: >-
            With `failed`, `return=representation` asks for what the waiting callers get instead of the failure, such as
            a stale value. Only the node that has issued the token returns it.
          schema: { type: string }
        - name: groupcache-operation
          in: header
          required: true
          description: >-
            `swap` stores the body and returns the previous value, `add` increments by the body, `take` removes and
            returns the value, and `expire` sets the TTL. With a load token, `loaded`, `not-found` and `failed` give the
            result to the waiting callers, `declined` passes the load to one of them, and `renew` keeps the token valid.
          schema: { type: string, enum: [swap, add, take, expire, loaded, not-found, failed, declined, renew] }
      requestBody:
        description: The value for `swap` and `loaded`, a decimal integer for `add`, or the message for `failed`
        content: { application/octet-stream: {}, "*/*": {} }
      responses:
        "200":
          description: The previous value, for `add` the sum, or for `failed` the value that the waiting callers get
          content: { application/octet-stream: {}, text/plain: {}, "*/*": {} }
        "204": { description: "`expire` succeeded, `swap` found no previous value, or a load token was accepted" }
        "400":
          $ref: "#/components/responses/Problem"
          description: The wrong kind of group, or an invalid key, header, load token or body
        "404":
          $ref: "#/components/responses/Problem"
          description: The key of `take` or `expire` does not exist, or the callers that wait for `failed` get a cached 404
        "409":
          $ref: "#/components/responses/Problem"
          description: The value is not an integer, the sum overflows, or the load token has expired or was used
        "412":
          $ref: "#/components/responses/Problem"
          description: A condition is not met, and nothing has changed
        "413":
          $ref: "#/components/responses/Problem"
          description: The value exceeds the group's limit
        "507":
          $ref: "#/components/responses/Problem"
          description: The group is full and forbids eviction, and nothing has changed
        default: { $ref: "#/components/responses/Problem" }
    delete:
      operationId: remove
      summary: Invalidate a key
      parameters:
        - $ref: "#/components/parameters/SourceVersion"
        - $ref: "#/components/parameters/IfMatch"
        - $ref: "#/components/parameters/IfNoneMatch"
      responses:
        "204": { description: No node serves the value any more }
        "400":
          $ref: "#/components/responses/Problem"
          description: Unknown group, invalid key or invalid header
        "412":
          $ref: "#/components/responses/Problem"
          description: A condition is not met, and nothing has changed
        default: { $ref: "#/components/responses/Problem" }

  /v1/groups/{group}/all-keys:
    parameters:
      - $ref: "#/components/parameters/Group"
      - $ref: "#/components/parameters/Timeout"
    delete:
      operationId: flush
      summary: Invalidate all keys of a group
      responses:
        "204": { description: No node serves an earlier value any more }
        "400":
          $ref: "#/components/responses/Problem"
          description: Unknown group, invalid header, or a header with tags
        "403":
          $ref: "#/components/responses/Problem"
          description: The group or the token forbids a flush
        default: { $ref: "#/components/responses/Problem" }

  /v1/groups/{group}/tags/{tag}:
    parameters:
      - $ref: "#/components/parameters/Group"
      - name: tag
        in: path
        required: true
        description: 1 to 255 bytes of UTF-8, percent-encoded
        schema: { type: string, minLength: 1 }
      - $ref: "#/components/parameters/Timeout"
    delete:
      operationId: removeTag
      summary: Invalidate the entries that have a tag
      responses:
        "204": { description: No node serves a matching value any more }
        "400":
          $ref: "#/components/responses/Problem"
          description: Unknown group, key-value group, or an invalid tag
        default: { $ref: "#/components/responses/Problem" }

  /v1/groups/{group}/tags:
    parameters:
      - $ref: "#/components/parameters/Group"
      - $ref: "#/components/parameters/Timeout"
    delete:
      operationId: removeTags
      summary: Invalidate the entries that have any of up to 1,024 tags
      parameters:
        - $ref: "#/components/parameters/SurrogateKey"
        - $ref: "#/components/parameters/CacheTag"
      responses:
        "204": { description: No node serves a matching value any more }
        "400":
          $ref: "#/components/responses/Problem"
          description: Unknown group, key-value group, or an invalid tag
        default: { $ref: "#/components/responses/Problem" }

  /v1/groups/{group}/prefixes/{prefix}:
    parameters:
      - $ref: "#/components/parameters/Group"
      - name: prefix
        in: path
        required: true
        description: 1 to 1,024 bytes, percent-encoded
        schema: { type: string, minLength: 1 }
      - $ref: "#/components/parameters/Timeout"
    delete:
      operationId: removePrefix
      summary: Invalidate the entries whose keys start with a prefix, and those with any tag in the headers
      parameters:
        - $ref: "#/components/parameters/SurrogateKey"
        - $ref: "#/components/parameters/CacheTag"
      responses:
        "204": { description: No node serves a matching value any more }
        "400":
          $ref: "#/components/responses/Problem"
          description: Unknown group, key-value group, or an invalid prefix
        default: { $ref: "#/components/responses/Problem" }

components:
  securitySchemes:
    token: { type: http, scheme: bearer }
    password: { type: http, scheme: basic, description: The token is the password. The user name is ignored }

  parameters:
    Group:
      name: group
      in: path
      required: true
      description: The name or an alias of a group
      schema: { type: string }
    Timeout:
      name: groupcache-timeout-ms
      in: header
      description: The deadline in milliseconds. The default and the maximum are 30,000.
      schema: { type: integer, format: int64, minimum: 0 }
    Ttl:
      name: groupcache-ttl-ms
      in: header
      description: The TTL in milliseconds, capped at the group's
      schema: { type: integer, format: int64, minimum: 0 }
    SourceVersion:
      name: groupcache-source-version
      in: header
      description: The value's version in the data source. Only for read-through groups, and not with conditions.
      schema: { type: integer, format: int64, minimum: 0 }
    SurrogateKey:
      name: Surrogate-Key
      in: header
      description: Tags, separated by spaces or commas. Only for read-through groups.
      schema: { type: string }
    CacheTag:
      name: Cache-Tag
      in: header
      description: Tags, separated by commas. Only for read-through groups.
      schema: { type: string }
    IfMatch:
      name: If-Match
      in: header
      description: ETags, or `*` for any value. Only for key-value groups.
      schema: { type: string }
    IfNoneMatch:
      name: If-None-Match
      in: header
      description: ETags, or `*` for any value. With a write, only for key-value groups.
      schema: { type: string }
    CacheControl:
      name: Cache-Control
      in: header
      description: With `only-if-cached`, a miss starts no load
      schema: { type: string }

  headers:
    ETag:
      description: The XXH64 hash of the value
      required: true
      schema: { type: string, pattern: '^"[0-9a-f]{16}"$' }
    Age:
      description: Seconds since the load started
      required: true
      schema: { type: integer, minimum: 0 }
    Cache-Status:
      description: Hit or miss, and the remaining TTL in seconds, which is negative for a stale value (RFC 9211)
      required: true
      schema: { type: string, pattern: "^groupcache; (hit|fwd=miss)(; ttl=-?[0-9]+)?$" }
    groupcache-owner:
      description: The owner of the key, if the node had to ask it
      schema: { type: string }

  responses:
    Problem:
      description: An error, such as 401 without a valid token or 503 under overload
      headers:
        Retry-After:
          description: Seconds after which the request may be retried
          schema: { type: integer, minimum: 0 }
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }

  schemas:
    Problem:
      description: RFC 9457
      type: object
      required: [type, title, status, detail]
      properties:
        type:
          description: Identifies the problem by its last segment, such as `no-such-key`. Not a link to follow.
          type: string
        title: { type: string }
        status: { type: integer }
        detail: { type: string }
        location: { description: The target of a redirect by the source, type: string }
