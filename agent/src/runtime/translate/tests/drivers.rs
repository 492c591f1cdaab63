//! What drivers of the engine are asked for: devices, volumes, images as mounts; and commands beside the container's own.

use super::*;
use proto::needs::Permission;
use proto::spec::{DeviceRequest, Hook};
use serde_json::json;

/// A node that allows everything and has a new engine.
fn open() -> Facts {
    Facts { features: abilities::features(&Permission::ALL.into(), "1.99"), ..Facts::default() }
}

fn strings(list: &[&str]) -> Vec<String> {
    list.iter().map(|s| (*s).to_owned()).collect()
}

#[test]
fn devices_that_a_driver_chooses() {
    let mut container = spec();
    container.isolation.device_requests = vec![
        DeviceRequest { count: -1, capabilities: strings(&["gpu", "compute"]), ..DeviceRequest::default() },
        DeviceRequest {
            driver: Some("cdi".to_owned()),
            ids: strings(&["acme.com/card=0"]),
            ..DeviceRequest::default()
        },
    ];
    let expect = json!([
        {"Count": -1, "Capabilities": [["gpu", "compute"]]},
        {"Driver": "cdi", "Count": 0, "DeviceIDs": ["acme.com/card=0"]},
    ]);
    assert_eq!(sent(&request(container), &open(), "/HostConfig/DeviceRequests"), expect);
}

#[test]
fn a_hardware_address_and_the_files_of_an_image() {
    let source = MountSource::Image {
        reference: "assets:1".to_owned(),
        subpath: Some("static".to_owned()),
        image_id: String::new(),
    };
    let mut made = mounted(source, true);
    Arc::make_mut(&mut made.assignment.container).mac_address = Some("02:42:ac:11:65:43".to_owned());
    let expect = json!({"Target": "/data", "Source": "assets:1", "Type": "image", "ReadOnly": true, "ImageOptions": {"Subpath": "static"}});
    assert_eq!(sent(&made, &open(), "/HostConfig/Mounts/0"), expect);
    let network = format!("/NetworkingConfig/EndpointsConfig/{}/MacAddress", identity().network_name());
    assert_eq!(sent(&made, &open(), &network), json!("02:42:ac:11:65:43"));
    let old = Facts { features: abilities::features(&Permission::ALL.into(), "1.43"), ..Facts::default() };
    let denied = create_body(&made, &old).unwrap_err().to_string();
    assert!(denied.contains("Docker Engine 25.0"), "an old engine would overlook it: {denied}");
}

#[test]
fn volumes_of_drivers_and_of_other_file_systems() {
    let mut request = mounted(MountSource::Volume { name: "data".to_owned(), nocopy: false, subpath: None }, false);
    let volume = request.assignment.volumes.get_mut("data").unwrap();
    volume.driver_opts =
        [("type", "none"), ("o", "bind"), ("device", "/srv/data")].map(|(k, v)| (k.to_owned(), v.to_owned())).into();
    let body = |request: &CreateRequest| {
        let wanted = wanted_volumes(&request.assignment).unwrap();
        serde_json::to_value(volume_body(&identity(), &request.assignment, &wanted[0])).unwrap()
    };
    let made = body(&request);
    assert_eq!(made["DriverOpts"], json!({"type": "none", "o": "bind", "device": "/srv/data"}));
    assert_eq!(made.get("Driver"), None, "the engine's own");
    let wanted = wanted_volumes(&request.assignment).unwrap();
    let mut there = bollard::models::Volume {
        driver: "local".to_owned(),
        options: made["DriverOpts"]
            .as_object()
            .unwrap()
            .iter()
            .map(|(k, v)| (k.clone(), v.as_str().unwrap().into()))
            .collect(),
        ..Default::default()
    };
    assert_eq!(made_otherwise(&request.assignment, &wanted[0], &there), None);
    there.options.clear();
    let said = made_otherwise(&request.assignment, &wanted[0], &there).unwrap();
    assert!(said.contains("`shop_data`") && said.contains("is left unchanged"), "{said}");
    let closed = Facts { features: abilities::features(&Default::default(), "1.99"), ..Facts::default() };
    let denied = create_body(&request, &closed).unwrap_err().to_string();
    assert!(denied.ends_with("--allow host-paths"), "it is a bind mount by another name: {denied}");
    assert!(create_body(&request, &open()).is_ok());
    request.assignment.volumes.get_mut("data").unwrap().driver = Some("sshfs".to_owned());
    assert_eq!(body(&request)["Driver"], json!("sshfs"));
}

#[test]
fn a_hook_is_a_command_with_its_own_user_and_variables() {
    let plain = Hook { command: strings(&["/warm"]), ..Hook::default() };
    let of = |hook: &Hook| serde_json::to_value(super::hook(hook)).unwrap();
    assert_eq!(of(&plain), json!({"AttachStdout": true, "AttachStderr": true, "Cmd": ["/warm"]}));
    let full = Hook {
        user: Some("root".to_owned()),
        working_dir: Some("/srv".to_owned()),
        environment: [("A".to_owned(), "b".to_owned())].into(),
        privileged: true,
        ..plain
    };
    let expect = json!({"AttachStdout": true, "AttachStderr": true, "Cmd": ["/warm"], "User": "root", "WorkingDir": "/srv",
        "Env": ["A=b"], "Privileged": true});
    assert_eq!(of(&full), expect);
}
