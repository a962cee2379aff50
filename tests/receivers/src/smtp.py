"""Runs aiosmtpd, and appends each mail to a file as one line of JSON."""

import asyncio
import email
import email.policy
import json
import os
import ssl
import sys

from aiosmtpd.smtp import SMTP, AuthResult, Envelope, Session

address, port, path, tls, user, password = sys.argv[1:]
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain("server.pem", "server.key")


class Recorder:
    async def handle_RCPT(
        self, server: SMTP, session: Session, envelope: Envelope, to: str, options: list[str]
    ) -> str:
        if to.startswith("deleted@"):
            return "550 no such mailbox"
        if to.startswith("full@") and not os.path.exists("emptied"):
            return "452 mailbox is full"
        envelope.rcpt_tos.append(to)
        return "250 accepted"

    async def handle_DATA(self, server: SMTP, session: Session, envelope: Envelope) -> str:
        assert isinstance(envelope.content, bytes)
        mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
        headers = {name: str(value) for name, value in mail.items()}
        record = {"to": envelope.rcpt_tos, "headers": headers, "body": mail.get_content()}
        with open(path, "a") as file:  # noqa: ASYNC230 (one short line)
            print(json.dumps(record), file=file)
        if "scanned@example.org" in envelope.rcpt_tos:
            await asyncio.sleep(17)
        return "250 recorded"


def check(
    server: SMTP, session: Session, envelope: Envelope, mechanism: str, login: tuple[bytes, bytes]
) -> AuthResult:
    return AuthResult(success=tuple(login) == (user.encode(), password.encode()), handled=False)


def session() -> SMTP:
    return SMTP(
        Recorder(),
        hostname="mail.example.org",
        tls_context=context if tls == "starttls" else None,
        authenticator=check,
        auth_required=tls != "none",
        auth_require_tls=tls != "implicit",
    )


async def main() -> None:
    wrapper = context if tls == "implicit" else None
    server = await asyncio.get_running_loop().create_server(session, address, int(port), ssl=wrapper)
    await server.serve_forever()


asyncio.run(main())
