//! Cuts an encoded request into smaller ones. All signals nest alike: resources hold scopes, and those hold records.

use prost::Message;

#[derive(Message)]
struct Request {
    #[prost(message, repeated, tag = "1")]
    parts: Vec<Part>,
}

/// Records of one resource. Wherry gives each resource one scope.
#[derive(Clone, Message)]
pub struct Part {
    #[prost(bytes = "vec", tag = "1")]
    resource: Vec<u8>,
    #[prost(message, required, tag = "2")]
    scoped: Scoped,
}

#[derive(Clone, Message)]
struct Scoped {
    #[prost(bytes = "vec", tag = "1")]
    scope: Vec<u8>,
    #[prost(bytes = "vec", repeated, tag = "2")]
    records: Vec<Vec<u8>>,
}

pub fn by_resource(body: &[u8]) -> Option<Vec<Part>> {
    Request::decode(body).ok().map(|request| request.parts)
}

impl Part {
    pub fn records(&self) -> u64 {
        self.scoped.records.len() as u64
    }

    pub fn request(&self) -> Vec<u8> {
        Request { parts: vec![self.clone()] }.encode_to_vec()
    }

    pub fn halves(mut self) -> [Part; 2] {
        let records = self.scoped.records.split_off(self.scoped.records.len() / 2);
        let later =
            Part { resource: self.resource.clone(), scoped: Scoped { scope: self.scoped.scope.clone(), records } };
        [self, later]
    }
}
