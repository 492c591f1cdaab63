//! Images built by the engine.

use crate::runtime::lab::{DOCKERFILE, Lab, build, built, context, docker, images};
use crate::runtime::newer_engine;
use crate::runtime::strange_engine::{Answer, StrangeEngine};
use agent::runtime::ContainerRuntime;
use builder::{BuildError, BuildLine};
use proto::build::{BuildContext, BuildSecret, BuildSpec, Dockerfile};
use std::collections::BTreeMap;

#[tokio::test]
async fn what_is_built_is_what_was_sent() {
    let lab = Lab::new().await;
    let context = context("");
    for (name, text) in [("app/keep", "kept"), ("app/drop.log", ""), (".dockerignore", "**/*.log\n")] {
        let path = context.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    std::os::unix::fs::symlink("keep", context.path().join("app/link")).unwrap();
    // From an image of this machine, with all that only BuildKit knows.
    let recipe = format!(
        r#"FROM {}
ARG WORD=none TARGETARCH
COPY .dockerignore Dockerfile busybox /sent/
COPY app /sent/app
COPY --chmod=640 <<"note" <<other /notes/
$WORD
note
two
other
RUN --mount=type=cache,target=/cache --mount=type=secret,id=token <<EOF
set -e
echo $WORD $TARGETARCH $(cat /run/secrets/token) > /word
echo once >> /cache/runs
EOF
RUN --mount=type=cache,target=/cache wc -l < /cache/runs >> /word
"#,
        lab.image
    );
    let request = |no_cache| BuildSpec {
        context: BuildContext::Directory(context.path().to_owned()),
        dockerfile: Dockerfile::Inline(recipe.clone()),
        tags: vec![format!("{}:built", lab.image), format!("{}:too", lab.image)],
        args: BTreeMap::from([("WORD".to_owned(), "hello".to_owned())]),
        no_cache,
        labels: BTreeMap::from([("made-by".to_owned(), "test".to_owned())]),
        secrets: BTreeMap::from([("token".to_owned(), BuildSecret(b"s3cret".to_vec().into()))]),
        ..BuildSpec::default()
    };
    let mut lines = Vec::new();
    let alone = images();
    let id = built(&lab.runtime, &request(true), &mut |line| lines.push(line)).await.unwrap();
    let again = built(&lab.runtime, &request(false), &mut |_| ()).await.unwrap();
    drop(alone);
    assert_eq!(again, id, "nothing changed, so nothing is another image");
    for tag in ["built", "too"] {
        assert_eq!(lab.runtime.image(&format!("{}:{tag}", lab.image)).await.unwrap().unwrap().id, id);
    }
    let steps = lines.iter().filter(|line| matches!(line, BuildLine::Step { is_cached: false, .. })).count();
    assert!(steps >= 4, "{lines:?}");
    assert_eq!(docker(&["inspect", "-f", r#"{{index .Config.Labels "made-by"}}"#, &id]), "test");

    let mut wanted = lab.request(1, &["sleep", "1000"]);
    std::sync::Arc::make_mut(&mut wanted.assignment.container).image = format!("{}:built", lab.image);
    let container = lab.run(&wanted).await;
    let script = "cd /sent && find . -type f -o -type l | sort; readlink app/link; cat /word; ls /run/secrets /cache; \
                  stat -c '%a %n' /notes/*; cat /notes/*";
    let found = lab.exec(&container, script).await;
    let arch = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let expect = format!(
        "./.dockerignore\n./Dockerfile\n./app/keep\n./app/link\n./busybox\nkeep\nhello {arch} s3cret\n1\n\
         /cache:\n\n/run/secrets:\n640 /notes/note\n640 /notes/other\n$WORD\ntwo\n"
    );
    assert_eq!(found, (0, expect), "neither the logs, nor our recipe, nor a secret's file");
    docker(&["rm", "-f", &container]);
    docker(&["rmi", &format!("{}:built", lab.image), &format!("{}:too", lab.image)]);
}

#[tokio::test]
async fn a_failed_step_shows_its_last_words() {
    let lab = Lab::new().await;
    let script = r#"RUN ["sh", "-c", "echo first; echo last words >&2; exit 3"]"#;
    let context = context(&format!("{DOCKERFILE}{script}\n"));
    let error = build(&lab.runtime, context.path(), &lab.image).await.unwrap_err();
    let text = error.to_string();
    assert!(matches!(error, BuildError::Failed { .. }), "{text}");
    for part in [lab.image.as_str(), "3", "| first", "| last words", "at 3/3 RUN"] {
        assert!(text.contains(part), "`{part}` in {text}");
    }
}

#[tokio::test]
async fn recipes_that_cannot_be_followed() {
    let lab = Lab::new().await;
    let context = context("FROM scratch\nNONSENSE x\n");
    let error = build(&lab.runtime, context.path(), &lab.image).await.unwrap_err().to_string();
    assert!(error.to_lowercase().contains("nonsense"), "{error}");
    std::fs::remove_file(context.path().join("Dockerfile")).unwrap();
    let error = build(&lab.runtime, context.path(), &lab.image).await.unwrap_err();
    assert!(matches!(error, BuildError::NoDockerfile { .. }), "{error}");
}

#[tokio::test]
async fn an_engine_without_the_endpoints_of_buildkit_is_told_apart() {
    let strange = StrangeEngine::start(|path| match path {
        "/info" => Answer::Whole(200, r#"{"ServerVersion": "40.0.0"}"#),
        _ => Answer::Whole(404, r#"{"message": "page not found"}"#),
    });
    let (engine, context) = (shipping::engine::Engine::at(&strange.endpoint()), context(DOCKERFILE));
    let spec = BuildSpec { context: BuildContext::Directory(context.path().to_owned()), ..BuildSpec::default() };
    let error = Box::pin(builder::build_image(&engine, &spec, None, &mut |_| ())).await.unwrap_err().to_string();
    assert!(error.contains("does not offer the API endpoint /session") && error.contains("--no-build"), "{error}");
    let on_a_node = engine.buildkit(None).await.unwrap_err().to_string();
    assert!(on_a_node.contains("does not offer the API endpoint /grpc"), "{on_a_node}");
}

#[tokio::test]
async fn an_engine_with_grpc_on_its_socket_builds_without_the_endpoints() {
    let lab = Lab::new().await;
    let (engine, tag) = (newer_engine::start(lab.dir.path()), format!("{}:direct", lab.image));
    let step = r#"RUN --mount=type=secret,id=word cp /run/secrets/word /word && echo "copied $(cat /word)""#;
    let context = context(&format!("{DOCKERFILE}{step}\n"));
    let mut spec = BuildSpec {
        context: BuildContext::Directory(context.path().to_owned()),
        tags: vec![tag.clone()],
        no_cache: true,
        secrets: BTreeMap::from([("word".to_owned(), BuildSecret(b"sesame".to_vec().into()))]),
        ..BuildSpec::default()
    };
    let (mut lines, _alone) = (Vec::new(), images());
    Box::pin(builder::build_image(&engine, &spec, None, &mut |line| lines.push(line))).await.unwrap();
    assert!(
        lines.iter().any(|line| matches!(line, BuildLine::Output(text) if text.contains("copied sesame"))),
        "{lines:?}"
    );
    assert!(engine.image(&tag).await.unwrap().is_some());
    docker(&["rmi", &tag]);

    spec.dockerfile = Dockerfile::Inline(format!("FROM {}\nRUN exit 7\n", lab.image));
    let error = Box::pin(builder::build_image(&engine, &spec, None, &mut |_| ())).await.unwrap_err();
    assert!(matches!(&error, BuildError::Failed { cause, .. } if cause.contains('7')), "{error}");
}
