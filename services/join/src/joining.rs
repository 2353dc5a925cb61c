//! Uses a token.

use std::io::{self, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _, UdpSocket};
use std::time::{Duration, Instant};

use highwater_platform::messages::{Call, Join};
use highwater_platform::{Platform, Token, https_url, trust};
use highwater_program::failure::Failure;
use highwater_security::sasl::{Login, Mechanism, Nonces};

use crate::folder::{AUTHORITY, Folder};
use crate::membership::{Membership, NewKey};

/// The user and the password of an attempt that has not ended.
const ATTEMPT: &str = "joining";
/// How long a request is retried.
const PATIENCE: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) fn join(folder: Folder, token: &Token) -> Result<Membership, Failure> {
    let url = https_url(&token.host, token.port);
    let authority = trust::to_pem(&token.authority);
    let tls = trust::only(&authority);
    let user = token.invitation.user.clone();
    let password = password(&folder, &user)?;

    let anonymous = Platform::new(&url, None, Some(&tls)).map_err(Failure::usage)?;
    let request =
        || Join { invitation: token.invitation.clone(), password: password.clone(), addresses: own_addresses(token) };
    retrying(&anonymous, request)?;

    let login = Login { mechanism: Mechanism::Plain, user, secret: password.as_str().into(), is_token: false };
    let platform = Platform::new(&url, Some(&login), Some(&tls)).map_err(Failure::usage)?;
    let key = NewKey::generate()?;
    let certified = retrying(&platform, || key.request())?;

    folder.write(AUTHORITY, &authority)?;
    let stored = key.store(&folder, password, certified)?;
    folder.remove(ATTEMPT)?;
    Ok(Membership::joined(folder, stored, authority))
}

/// The password of an earlier attempt with the same token, or else a new one. Another token may be of another cluster.
fn password(folder: &Folder, user: &str) -> Result<String, Failure> {
    let prefix = format!("{user}:");
    if folder.has(ATTEMPT)
        && let Some(password) = folder.read(ATTEMPT)?.strip_prefix(&prefix)
    {
        return Ok(password.to_owned());
    }

    let password = Nonces::new(&highwater_os::seed::<32>().map_err(Failure::failed)?).draw();
    folder.write(ATTEMPT, &format!("{prefix}{password}"))?;
    Ok(password)
}

fn retrying<C: Call>(platform: &Platform, request: impl Fn() -> C) -> Result<C::Response, Failure> {
    let deadline = Instant::now() + PATIENCE;
    let mut has_warned = false;
    loop {
        let error = match platform.call(&request()) {
            Ok(response) => return Ok(response),
            Err(error) if error.is_transient() && Instant::now() < deadline => error,
            Err(error) => return Err(Failure::failed(format_args!("cannot join the cluster: {error}"))),
        };

        // The log is configured only after joining.
        if !has_warned {
            _ = writeln!(io::stderr(), "waiting for the broker that has issued the token: {error}");
            has_warned = true;
        }
        std::thread::sleep(RETRY_INTERVAL);
    }
}

/// The source address of the route to each address of the broker. Connecting a UDP socket sends nothing.
fn own_addresses(token: &Token) -> Vec<IpAddr> {
    let source = |broker: SocketAddr| {
        let any: IpAddr = if broker.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let socket = UdpSocket::bind((any, 0)).ok()?;
        socket.connect(broker).ok()?;
        Some(socket.local_addr().ok()?.ip())
    };
    (token.host.as_str(), token.port).to_socket_addrs().into_iter().flatten().filter_map(source).collect()
}
