//! Commands about the connection itself, such as HELLO and AUTH. None of them uses the cache.

use bytes::Bytes;

use crate::redis::RedisServer;
use crate::redis::client::Client;
use crate::redis::commands::expiry::parse_integer;
use crate::redis::commands::server::REDIS_VERSION;
use crate::redis::commands::{Action, Command, MANY};
use crate::redis::reply::{Reply, excerpt};
use crate::redis::request::detach;
use crate::redis::tracking::{Caching, Tracking};

pub(super) const COMMANDS: &[Command] = &[
    Command::plain("ping", 1..=2, |words| {
        words.get(1).map_or(Reply::Simple("PONG"), |message| Reply::Bulk(detach(message)))
    }),
    Command::plain("echo", 2..=2, |words| Reply::Bulk(detach(&words[1]))),
    Command::without_token("select", 2..=2, |client, server, words| {
        select(client, server, &words[1]).unwrap_or_else(|refused| refused)
    }),
    Command::connection("client", 2..=MANY, client),
    Command::connection("command", 1..=MANY, |_, _, words| describe_commands(&words[1..])),
    Command::without_token("hello", 1..=MANY, |client, server, words| {
        hello(client, server, &words[1..]).unwrap_or_else(|refused| refused)
    }),
    Command::without_token("auth", 2..=MANY, auth),
    Command::without_token("reset", 1..=1, |client, _, _| {
        *client = Client { id: client.id, ..Client::new() };
        Reply::Simple("RESET")
    }),
    Command::without_token("quit", 1..=MANY, |client, _, _| {
        client.quits = true;
        Reply::OK
    }),
];

/// SELECT. Some clients ignore its error, so even a refused one leaves the former database: their commands then fail
/// instead of changing its keys. That includes the refusal by a node that does not know its tokens yet.
fn select(client: &mut Client, server: &RedisServer, number: &Bytes) -> Result<Reply, Reply> {
    client.database = i32::try_from(parse_integer(number)?).unwrap_or(-1);
    client.check_token(server).map_err(|denied| Reply::failure(&denied.into()))?;
    if client.database != 0 {
        server.database.select(client.database).existing_groups().map_err(|error| Reply::failure(&error))?;
    }
    Ok(Reply::OK)
}

fn auth(client: &mut Client, server: &RedisServer, words: &[Bytes]) -> Reply {
    let result = match &words[1..] {
        [token] | [_, token] => client.log_in(server, token),
        _ => Err(Reply::error("ERR syntax error")),
    };
    result.map_or_else(|refused| refused, |()| Reply::OK)
}

fn hello(client: &mut Client, server: &RedisServer, words: &[Bytes]) -> Result<Reply, Reply> {
    let (version, mut options) = match words.split_first() {
        None => (client.version, words),
        Some((version, options)) => match &**version {
            b"2" => (2, options),
            b"3" => (3, options),
            _ => return Err(Reply::error("NOPROTO unsupported protocol version")),
        },
    };
    let mut name = None;
    while let Some((option, rest)) = options.split_first() {
        options = match rest {
            [_user, token, rest @ ..] if option.eq_ignore_ascii_case(b"AUTH") => {
                client.log_in(server, token)?;
                rest
            }
            [new_name, rest @ ..] if option.eq_ignore_ascii_case(b"SETNAME") => {
                name = Some(new_name.clone());
                rest
            }
            _ => return Err(Reply::error("ERR Syntax error in HELLO option")),
        };
    }
    if let Err(denied) = client.check_token(server) {
        return Err(Reply::error(format!(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> \
             <pass> option can be used to authenticate the client and select the RESP protocol version at the same time{}",
            denied.hint()
        )));
    }
    client.version = version;
    if let Some(name) = name {
        client.name = name;
    }
    let pair = |name: &str, value: Reply| (Reply::text(name), value);
    Ok(Reply::Map(vec![
        pair("server", Reply::text("redis")),
        pair("version", Reply::text(REDIS_VERSION)),
        pair("proto", Reply::Integer(version.into())),
        pair("id", Reply::Integer(client.id)),
        pair("mode", Reply::text("standalone")),
        pair("role", Reply::text("master")),
        pair("modules", Reply::Array(Vec::new())),
    ]))
}

fn client(client: &mut Client, server: &RedisServer, words: &[Bytes]) -> Reply {
    let name = words[1].to_ascii_lowercase();
    match (&*name, &words[2..]) {
        (b"setname", [name]) => {
            client.name = Bytes::copy_from_slice(name);
            Reply::OK
        }
        (b"getname", []) if client.name.is_empty() => Reply::Nil,
        (b"getname", []) => Reply::Bulk(client.name.clone()),
        (b"id", []) => Reply::Integer(client.id),
        // Accepted without effect.
        (b"setinfo", [_, _]) | (b"no-evict" | b"no-touch", [_]) => Reply::OK,
        (b"caching", [answer]) => set_caching(client, answer),
        (b"info", []) => {
            let name = excerpt(&client.name);
            Reply::text(format!(
                "id={} name={name} db={} resp={}\n",
                client.id, client.database, client.version
            ))
        }
        (b"tracking", [state, options @ ..]) => track(client, server, state, options),
        _ => Reply::error(format!(
            "ERR unknown subcommand or wrong number of arguments for '{}'. Try CLIENT HELP.",
            excerpt(&words[1])
        )),
    }
}

fn track(client: &mut Client, server: &RedisServer, state: &Bytes, options: &[Bytes]) -> Reply {
    if state.eq_ignore_ascii_case(b"OFF") {
        client.tracking = None;
        return Reply::OK;
    }
    if !state.eq_ignore_ascii_case(b"ON") {
        return Reply::error("ERR syntax error");
    }
    if client.version < 3 {
        return Reply::error("ERR tracking needs RESP3 here: send HELLO 3 first; REDIRECT is not served");
    }
    let result = match &mut client.tracking {
        Some(tracking) => tracking.change(options),
        None => {
            Tracking::begin(&server.tracker, client.caller, options).map(|new| client.tracking = Some(new))
        }
    };
    result.map_or_else(Reply::error, |()| Reply::OK)
}

/// CLIENT CACHING. Unlike in Redis it is no error if the client has chosen neither OPTIN nor OPTOUT.
fn set_caching(client: &mut Client, answer: &Bytes) -> Reply {
    let caching = match &*answer.to_ascii_uppercase() {
        b"YES" => Caching::Yes,
        b"NO" => Caching::No,
        _ => return Reply::error("ERR syntax error"),
    };
    if let Some(tracking) = &mut client.tracking {
        tracking.selection.set_caching(caching);
    }
    Reply::OK
}

/// Replies to COMMAND. The documentation of the commands is that of Redis itself.
fn describe_commands(words: &[Bytes]) -> Reply {
    match words.split_first() {
        None => Reply::Array(Command::all().map(describe).collect()),
        Some((what, [])) if what.eq_ignore_ascii_case(b"COUNT") => {
            Reply::Integer(Command::all().count() as i64)
        }
        Some((what, names)) if what.eq_ignore_ascii_case(b"INFO") => {
            Reply::Array(names.iter().map(|name| Command::named(name).map_or(Reply::Nil, describe)).collect())
        }
        Some((what, _)) if what.eq_ignore_ascii_case(b"DOCS") => Reply::Map(Vec::new()),
        Some((what, _)) => {
            Reply::error(format!("ERR unknown subcommand '{}'. Try COMMAND HELP.", excerpt(what)))
        }
    }
}

fn describe(command: &Command) -> Reply {
    let flag = match command.action {
        Action::Read(_) => "readonly",
        Action::Write(_) => "write",
        Action::Transaction(_) | Action::Plain(_) | Action::Connection(_) | Action::WithoutToken(_) => "fast",
    };
    let least = *command.words.start() as i64;
    let arity = if least == *command.words.end() as i64 { least } else { -least };
    let mut fields =
        vec![Reply::text(command.name), Reply::Integer(arity), Reply::Array(vec![Reply::Simple(flag)])];
    fields.extend(command.keys.positions().map(Reply::Integer));
    Reply::Array(fields)
}
