//! `ctl get images`: which images are behind their tags.

use proto::v1;
use serde_json::{Value, json};

use crate::args::{Format, GetArgs};
use crate::exit::{Exit, Failure};
use crate::output::json::List;
use crate::output::table::{Cell, Table, one_line};
use crate::session::Session;
use crate::time::{age, age_since, ago, rfc3339};

pub async fn run(session: &mut Session, args: &GetArgs) -> Result<Exit, Failure> {
    if args.stale || args.watch {
        return Err(Failure::usage("--stale and --watch do not work with images"));
    }
    let (client, format) = (session.client().await?, args.output.or_names(args.quiet).format);
    let project = args.scope.project.clone().unwrap_or_default();
    if !project.is_empty() {
        crate::name::object::project(&project, &client.snapshot("", 0).await?)?;
    }
    let mut answer = match args.check {
        true => client.call(v1::CheckImagesRequest { project }).await?,
        false => client.call(v1::GetImagesRequest { project }).await?,
    };
    if let Some(name) = &args.name {
        answer.images.retain(|image| is_named(image, name));
        if answer.images.is_empty() {
            return Err(crate::name::not_found("image", name).hint("see `ctl get images`"));
        }
    }
    let list = List { kind: "ImageList", revision: answer.revision, items: answer.images.iter().map(item).collect() };
    let page =
        || table(&answer, format == Format::Wide).render(session.terminal.width.filter(|_| format == Format::Table));
    let text = format.render(&list, answer.images.iter().map(|image| one_line(&image.image)), page);
    let is_table = matches!(format, Format::Table | Format::Wide);
    if !is_table || !answer.images.is_empty() {
        session.terminal.print(&text)?;
    }
    if is_table {
        let none = answer.images.is_empty().then_some("there are no images; those of previews are not listed");
        let off = "daily checks are off, except for `auto_update`. Add --check to ask the registries now; an admin \
            can switch them on with `ctl cluster settings --image-checks true`";
        session.terminal.notes(none.into_iter().chain((!answer.image_checks && !args.check).then_some(off)));
    }
    Ok(Exit::Done)
}

/// By the image's name or repository, by its project, or by a service.
fn is_named(image: &v1::ImageStatus, name: &str) -> bool {
    let service = name.strip_prefix(&image.project).and_then(|rest| rest.strip_prefix('/')).unwrap_or(name);
    [&image.image, proto::image_name::repository(&image.image), &image.project].contains(&name)
        || image.services.iter().any(|own| own == service)
}

fn table(answer: &v1::GetImagesResponse, wide: bool) -> Table {
    let titles = ["PROJECT", "IMAGE", "SERVICES", "STATE", "SINCE", "CHECKED", "AUTO-UPDATE", "DETAIL"];
    let mut table = Table::new(&Vec::from_iter(titles.into_iter().filter(|title| wide || *title != "AUTO-UPDATE")));
    let time = |unix_ms, words: fn(u64, u64) -> String| match unix_ms {
        0 => Cell::from("-"),
        _ => words(answer.at_unix_ms, unix_ms).into(),
    };
    for image in &answer.images {
        let mut row = vec![image.project.as_str().into(), Cell::image(&image.image), image.services.join(",").into()];
        row.extend([
            Cell::state(&image.state),
            time(image.behind_since_unix_ms, age_since),
            time(image.checked_at_unix_ms, ago),
        ]);
        let setting = image.auto_update.as_ref().map(|setting| {
            let schedule = setting.schedule.as_ref().map_or("", |cron| &cron.expression);
            format!("{schedule}, after {}", age(setting.min_age_ms))
        });
        row.extend(wide.then(|| setting.unwrap_or("-".to_owned()).into()));
        let tags = image.has_exact_version.then_some("newer version tags are not looked for");
        let parts = [image.detail.as_str()].into_iter().chain(tags).filter(|part| !part.is_empty());
        row.push(Vec::from_iter(parts).join("; ").into());
        table.row(row);
    }
    table
}

fn item(image: &v1::ImageStatus) -> Value {
    let auto_update = image.auto_update.as_ref().map(|setting| {
        let cron = setting.schedule.clone().unwrap_or_default();
        let timezone = if cron.timezone.is_empty() { "UTC" } else { &cron.timezone };
        json!({"schedule": cron.expression, "timezone": timezone, "min_age_ms": setting.min_age_ms})
    });
    json!({
        "project": image.project, "image": image.image, "services": image.services, "state": image.state,
        "detail": image.detail, "digests": image.digests, "latest_digest": image.latest_digest,
        "first_seen": rfc3339(image.first_seen_unix_ms), "behind_since": rfc3339(image.behind_since_unix_ms),
        "checked_at": rfc3339(image.checked_at_unix_ms), "auto_update": auto_update,
        "update_at": rfc3339(image.update_at_unix_ms), "risk": image.risk, "has_exact_version": image.has_exact_version,
    })
}
