"""A team's week. Ada is an admin; Bob deploys to staging and views production. The Docker test `week` runs this."""

import hashlib
import json
import os
import re
import shutil
from collections.abc import Iterable, Iterator
from pathlib import Path

import leaks
import viewer
from office import ADA, BOB, HOSTS, ROOT, SWITCH, Guide, Machine, until

PASSWORD = "planted-Xq7vK2m9Zr4tW8bN"
# A plain variable from the same file, which each search must find.
DOMAIN = "shop-control.example.com"
STAGING = "staging.example.com"
ORIGIN = f"{ADA.home}/shop.git"
NOTICE = "completed before the data in"
MIGRATIONS, STAGING_GUIDE, UPGRADE = map(Guide, ["migrations.md", "staging.md", "postgres-upgrade.md"])


def expect_page(words: str, domain: str = DOMAIN, host: Machine = HOSTS[0]) -> None:
    curl = f"curl -skL -m 20 -w ' status %{{http_code}}' --connect-to ::{host.address}: http://{domain}/"
    until(words, lambda: BOB.attempt(curl).stdout)


def commit(author: Machine, subject: str) -> str:
    identity = f"-c user.name={author.name} -c user.email={author.name}@example.com"
    author.run(f"git add -A; git {identity} commit -qm '{subject}'; git push -q origin HEAD:main")
    return author.run("git rev-parse --short=7 HEAD")


def add_column(author: Machine, number: int, column: str, default: str) -> str:
    statement = f"ALTER TABLE orders ADD {column} text DEFAULT '{default}';"
    (author.checkout / f"migrations/{number}-{column}.sql").write_text(statement)
    return commit(author, f"Add the {column}")


def expect_no_notice() -> None:
    assert NOTICE not in BOB.run("ctl why project shop")


def follow_hint(printed: str) -> str:
    hint = re.search(f"{NOTICE}.* run `(.*)`", printed)
    assert hint, "the notice is missing"
    output = ADA.run(hint[1])
    expect_no_notice()
    return output


def database_host() -> Machine:
    tasks = json.loads(ADA.run("ctl ps shop/db -o json"))["items"]
    return next(host for host in HOSTS if host.name == tasks[0]["node"])


def deploy_production() -> None:
    HOSTS[0].run(f"ctl token create operator --name ada --role admin >{ADA.home}/token")
    ADA.run(f"ctl context add team --server {HOSTS[0].address} --token-file token")
    ADA.run(f"ctl backup target add offsite {os.environ['WHERRY_BUCKET']} --env-file keys --new-password-file password")
    ADA.run(f"git init -q --bare -b main {ORIGIN}; git init -q -b main shop; git -C shop remote add origin {ORIGIN}")
    shutil.copytree(ROOT / "tests/week/shop", ADA.checkout, dirs_exist_ok=True)
    (ADA.checkout / ".gitignore").write_text(".env\n")
    commit(ADA, "List the orders")
    Path(ADA.home, "production.env").write_text(f"DB_PASSWORD={PASSWORD}\nDOMAIN={DOMAIN}\n")
    assert NOTICE not in MIGRATIONS.follow(ADA, "Database migrations")
    assert ADA.run("ctl exec db printenv POSTGRES_PASSWORD") == PASSWORD
    ADA.run("""ctl exec -u postgres db psql shop -c "INSERT INTO orders VALUES ('tea')"; ctl backup run shop""")
    expect_page("15 has [tea]")

    STAGING_GUIDE.follow(ADA, "Staging beside production")
    commit(ADA, "Describe production and staging")
    # From here on, nobody has production's variables.
    ADA.run(f"cd; rm -rf production.env shop; git clone -q {ORIGIN}")
    assert "no change" in ADA.run("ctl apply")


def try_a_migration_on_staging() -> None:
    STAGING_GUIDE.follow(ADA, "Give a colleague access")
    BOB.run(f"mv {ADA.home}/bob.token .; git clone -q {ORIGIN}")
    (BOB.checkout / ".env").write_text("DB_PASSWORD=local\nDOMAIN=localhost\n")
    add_column(BOB, 2, "size", "large")
    assert "ignored" in STAGING_GUIDE.follow(BOB, "Deploy")
    expect_page("15 has []", STAGING)
    for forbidden in ("apply", "env list -p shop", "exec shop/db env", "run --rm shop/migrate"):
        assert "viewer" in BOB.run(f"ctl {forbidden}", fails=True)

    printed = STAGING_GUIDE.follow(ADA, "Seed it from production's backup")
    assert "`ctl run --rm staging/migrate`" in printed
    assert "applied 2-size.sql" in printed
    expect_page("[tea large]", STAGING)
    expect_page("[tea]")
    expect_no_notice()
    STAGING_GUIDE.follow(BOB, "Remove it")


def migrate_and_restore() -> None:
    released = ADA.run("git pull -q; git rev-parse --short=7 HEAD")
    assert "applied 2-size.sql" in MIGRATIONS.follow(ADA, "Deploy a migration")
    assert released in BOB.run("ctl rollout history shop/web")
    expect_page("[tea large]")

    MIGRATIONS.follow(ADA, "Restore older data")
    assert NOTICE in ADA.run("ctl apply")
    assert NOTICE in BOB.run("ctl why shop/web")
    expect_page("status 500")
    assert "applied 2-size.sql" in MIGRATIONS.follow(ADA, "Migrate the restored data")
    expect_no_notice()
    expect_page("[tea large]")

    ADA.run("ctl volume backup shop/pgdata ~/pgdata.tar --yes")
    expect_no_notice()
    follow_hint(ADA.run("ctl volume restore shop/pgdata ~/pgdata.tar --yes"))


def survive_a_bad_migration() -> None:
    bad = ADA.checkout / "migrations/3-nonsense.sql"
    bad.write_text("NONSENSE;")
    assert "rolled back" in ADA.run("ctl apply", fails=True)
    bad.unlink()
    expect_page("[tea large]")
    expect_no_notice()


def upgrade_postgres() -> None:
    UPGRADE.follow(ADA, "Dump the database")
    assert NOTICE in UPGRADE.follow(ADA, "Start the new version")
    assert "is stopped" in BOB.run("ctl why shop/web")
    assert ".sql" not in UPGRADE.follow(ADA, "Load the dump")
    commit(ADA, "Upgrade PostgreSQL")
    expect_page("17 has [tea large]")
    expect_no_notice()

    assert NOTICE in UPGRADE.follow(ADA, "Go back")
    expect_page("15 has [tea large]")
    follow_hint(ADA.run("ctl apply"))
    UPGRADE.follow(ADA, "Clean up")
    expect_page("17 has [tea large]")


def lose_the_database_host() -> None:
    lost = HOSTS[1] if database_host() != HOSTS[1] else HOSTS[2]
    ADA.run(f"ctl volume move shop/pgdata17 --to {lost.name} --yes")
    expect_no_notice()
    ADA.edit("compose.yaml", "      backup:", "      standby: {every: 1h}\n      backup:")
    ADA.run("ctl apply")
    until("standby of volume `pgdata17`: the last good copy", lambda: BOB.attempt("ctl why shop/db").stdout)
    add_column(ADA, 3, "colour", "green")
    ADA.run("ctl apply")
    expect_page("[tea large green]")

    port = f"port{HOSTS.index(lost)}"
    SWITCH.run(f"ip link set {port} nomaster")
    until("ctl volume promote", lambda: ADA.attempt("ctl why shop/db").stdout)
    printed = ADA.run("ctl volume promote shop/pgdata17 --yes")
    expect_page("status 500")
    assert "applied 3-colour.sql" in follow_hint(printed)
    SWITCH.run(f"ip link set {port} master switch")
    expect_page("[tea large green]", host=lost)


def files(directory: Path) -> Iterator[tuple[str, bytes]]:
    for parent, _, names in os.walk(directory):
        for path in (Path(parent, name) for name in names):
            try:
                if path.is_file() and not path.is_symlink():
                    yield str(path), path.read_bytes()
            except FileNotFoundError:
                continue  # The programs still run, and replace their files.


def search_for_the_password() -> None:
    leaks.check_search(PASSWORD)
    # The nodes have the same image layers, which take long to search.
    known: dict[bytes, set[str]] = {}

    def search(place: str, contents: Iterable[tuple[str, bytes]]) -> None:
        controls = []
        for name, data in contents:
            digest = hashlib.sha256(data).digest()
            if digest not in known:
                known[digest] = leaks.search(data, [PASSWORD, DOMAIN])
            assert PASSWORD not in known[digest], f"the password is in {name}"
            controls += [name] if DOMAIN in known[digest] else []
        assert controls, f"the search of {place} has not found the plain variable"
        print(f"{place}: the plain variable is in {controls}", flush=True)

    search("a viewer's answers", viewer.answers())
    ADA.run("mkdir -p ~/state; ctl server backup ~/state/")
    search("the backup of the state", files(Path(ADA.home, "state")))
    for host in HOSTS:
        # The last one includes the programs' logs.
        for directory in ("w/server", "w/agent", "w"):
            search(f"{directory} of {host.name}", files(Path(host.home, directory)))


if __name__ == "__main__":
    deploy_production()
    try_a_migration_on_staging()
    migrate_and_restore()
    survive_a_bad_migration()
    upgrade_postgres()
    lose_the_database_host()
    search_for_the_password()
    for guide in (MIGRATIONS, STAGING_GUIDE, UPGRADE):
        assert not guide.unread, f"no day follows {list(guide.unread)}"
