//! Writes the Rust side of a service: the trait that a server implements, the server, and the client.
//!
//! They hold no more than names and types; `proto/src/server.rs` and `proto/src/client.rs` do the work. tonic's own generator writes the whole way of
//! a call for every method, which took half of the time in which the programs of a cluster are compiled.

use std::{collections::BTreeSet, fmt::Write};

use prost_build::{Method, Service, ServiceGenerator};

/// See the module.
#[derive(Default)]
pub struct Services {
    /// Messages that were made to travel, by their protobuf names.
    travel: BTreeSet<String>,
}

impl ServiceGenerator for Services {
    fn generate(&mut self, service: Service, code: &mut String) {
        let inputs = service.methods.iter().map(|method| (&method.input_proto_type, &method.input_type));
        let outputs = service.methods.iter().map(|method| (&method.output_proto_type, &method.output_type));
        let fresh = inputs.chain(outputs).filter(|(name, _)| self.travel.insert((*name).clone()));
        let paths: Vec<&str> = fresh.map(|(_, path)| path.as_str()).collect();
        if !paths.is_empty() {
            add(code, format!("#[cfg(feature = \"grpc-client\")]\ncrate::codec::travels!({});", paths.join(", ")));
        }
        client(&service, code);
        server(&service, code);
    }
}

fn add(code: &mut String, text: String) {
    writeln!(code, "{text}").expect("writing to a String cannot fail");
}

/// A type of the package, as the modules inside of it name it.
fn inside(path: &str) -> String {
    format!("super::{path}")
}

fn path(service: &Service, method: &Method) -> String {
    format!("/{}.{}/{}", service.package, service.proto_name, method.proto_name)
}

/// Whether the `rpc` line ends in `// Optional.`. Such a method gets a default body and no associated type, so that it
/// can join a released trait without breaking its implementations.
fn is_optional(method: &Method) -> bool {
    method.comments.trailing.iter().any(|line| line.trim_start().starts_with("Optional."))
}

/// What the two sides call the way of a method.
fn way(method: &Method) -> &'static str {
    match (method.client_streaming, method.server_streaming) {
        (false, false) => "unary",
        (true, false) => "client_streaming",
        (true, true) => "streaming",
        (false, true) => "server_streaming",
    }
}

fn client(service: &Service, code: &mut String) {
    let name = format!("{}Client", service.name);
    add(
        code,
        format!(
            r#"
/// The client of `{package}.{proto_name}`.
#[cfg(feature = "grpc-client")]
pub mod {module}_client {{
    use tonic::codec::CompressionEncoding;
    use tonic::{{client::Grpc, service::{{Interceptor, interceptor::InterceptedService}}, transport::{{Channel, Endpoint, Error}}}};

    /// Calls the service over `T`. Clones share the connection.
    #[derive(Clone, Debug)]
    pub struct {name}<T>(Grpc<T>);

    impl {name}<Channel> {{
        /// Connects to an address such as `http://127.0.0.1:2379`.
        ///
        /// # Errors
        /// The address is none, or nobody answers there.
        pub async fn connect(address: impl TryInto<Endpoint, Error: Into<tonic::codegen::StdError>>) -> Result<Self, Error> {{
            Ok(Self::new(crate::client::connect(Endpoint::new(address)?).await?))
        }}
    }}

    impl<T> {name}<T> {{
        /// Calls over `carrier`.
        pub fn new(carrier: T) -> Self
        where
            T: crate::client::Carrier,
        {{
            Self(Grpc::new(carrier))
        }}

        /// The same, and `interceptor` sees every call before it leaves.
        pub fn with_interceptor<F: Interceptor>(carrier: T, interceptor: F) -> {name}<InterceptedService<T, F>>
        where
            InterceptedService<T, F>: crate::client::Carrier,
        {{
            {name}::new(InterceptedService::new(carrier, interceptor))
        }}

        /// Takes answers of up to `limit` bytes; without this it is 4 MiB.
        #[must_use]
        pub fn max_decoding_message_size(self, limit: usize) -> Self {{
            Self(self.0.max_decoding_message_size(limit))
        }}

        /// Compresses requests. Each encoding needs its feature of tonic.
        #[must_use]
        pub fn send_compressed(self, encoding: CompressionEncoding) -> Self {{
            Self(self.0.send_compressed(encoding))
        }}

        /// Accepts compressed responses.
        #[must_use]
        pub fn accept_compressed(self, encoding: CompressionEncoding) -> Self {{
            Self(self.0.accept_compressed(encoding))
        }}

        /// A client that sends its calls to `origin`.
        pub fn with_origin(carrier: T, origin: tonic::codegen::http::Uri) -> Self {{
            Self(Grpc::with_origin(carrier, origin))
        }}

        /// Sends messages of up to `limit` bytes; without this there is no limit.
        #[must_use]
        pub fn max_encoding_message_size(self, limit: usize) -> Self {{
            Self(self.0.max_encoding_message_size(limit))
        }}
    }}

    impl<T: crate::client::Carrier> {name}<T> {{"#,
            package = service.package,
            proto_name = service.proto_name,
            module = module(service),
        ),
    );
    for method in &service.methods {
        let (input, output) = (inside(&method.input_type), inside(&method.output_type));
        let (request, call) = match method.client_streaming {
            true => (format!("impl tonic::IntoStreamingRequest<Message = {input}>"), "request"),
            false => (format!("impl tonic::IntoRequest<{input}>"), "request.into_request()"),
        };
        let answer = if method.server_streaming { format!("tonic::Streaming<{output}>") } else { output };
        add(
            code,
            format!(
                r#"
        /// Calls `{proto_name}`.
        pub async fn {name}(&mut self, request: {request}) -> Result<tonic::Response<{answer}>, tonic::Status> {{
            crate::client::{way}(&mut self.0, "{path}", {call}).await
        }}"#,
                proto_name = method.proto_name,
                name = method.name,
                way = way(method),
                path = path(service, method),
            ),
        );
    }
    add(code, "    }\n}".to_owned());
}

fn server(service: &Service, code: &mut String) {
    let name = &service.name;
    add(
        code,
        format!(
            r#"
/// The server of `{package}.{proto_name}`.
#[cfg(all(feature = "grpc-client", feature = "grpc-server"))]
pub mod {module}_server {{
    use std::{{convert::Infallible, sync::Arc, task::{{Context, Poll}}}};

    use tonic::codec::CompressionEncoding;
    use tonic::codegen::{{Body, Service, StdError, http}};
    use tonic::service::{{Interceptor, interceptor::InterceptedService}};

    /// The gRPC name of the service.
    pub const SERVICE_NAME: &str = "{package}.{proto_name}";

    /// What a server of the service does.
    #[tonic::async_trait]
    pub trait {name}: Send + Sync + 'static {{"#,
            package = service.package,
            proto_name = service.proto_name,
            module = module(service),
        ),
    );
    for method in &service.methods {
        let (input, output) = (inside(&method.input_type), inside(&method.output_type));
        let request = if method.client_streaming { format!("tonic::Streaming<{input}>") } else { input };
        let answer = match method.server_streaming {
            true if is_optional(method) => format!("crate::server::ResponseStream<{output}>"),
            true => {
                let stream = format!("{}Stream", method.proto_name);
                add(
                    code,
                    format!(
                        r#"
        /// The answers of `{proto_name}`.
        type {stream}: tonic::codegen::tokio_stream::Stream<Item = Result<{output}, tonic::Status>> + Send + 'static;"#,
                        proto_name = method.proto_name
                    ),
                );
                format!("Self::{stream}")
            }
            false => output,
        };
        let body = match is_optional(method) {
            true => format!(r#"{{ let _ = request; Err(crate::server::unimplemented("{}")) }}"#, path(service, method)),
            false => ";".to_owned(),
        };
        add(
            code,
            format!(
                r#"
        /// Answers `{proto_name}`.
        async fn {name}(&self, request: tonic::Request<{request}>) -> Result<tonic::Response<{answer}>, tonic::Status>{body}"#,
                proto_name = method.proto_name,
                name = method.name,
            ),
        );
    }
    add(
        code,
        format!(
            r#"
    }}

    /// Serves the service with a `T`. Clones share it.
    #[derive(Debug)]
    pub struct {name}Server<T> {{
        service: Arc<T>,
        limits: crate::server::Limits,
    }}

    impl<T> {name}Server<T> {{
        /// A server that answers with `service`.
        pub fn new(service: T) -> Self {{
            Self::from_arc(Arc::new(service))
        }}

        /// A server that shares `service` with its caller.
        pub fn from_arc(service: Arc<T>) -> Self {{
            Self {{ service, limits: crate::server::Limits::default() }}
        }}

        /// A server whose requests pass through `interceptor` first.
        pub fn with_interceptor<F: Interceptor>(service: T, interceptor: F) -> InterceptedService<Self, F> {{
            InterceptedService::new(Self::new(service), interceptor)
        }}

        /// Compresses responses for clients that accept it. Each encoding needs its feature of tonic.
        #[must_use]
        pub fn send_compressed(mut self, encoding: CompressionEncoding) -> Self {{
            self.limits.send_encodings.enable(encoding);
            self
        }}

        /// Accepts compressed requests.
        #[must_use]
        pub fn accept_compressed(mut self, encoding: CompressionEncoding) -> Self {{
            self.limits.accept_encodings.enable(encoding);
            self
        }}

        /// Sends responses of up to `limit` bytes; without this there is no limit.
        #[must_use]
        pub fn max_encoding_message_size(mut self, limit: usize) -> Self {{
            self.limits.response = Some(limit);
            self
        }}

        /// Takes requests of up to `limit` bytes; without this it is 4 MiB.
        #[must_use]
        pub fn max_decoding_message_size(mut self, limit: usize) -> Self {{
            self.limits.request = Some(limit);
            self
        }}
    }}

    impl<T> Clone for {name}Server<T> {{
        fn clone(&self) -> Self {{
            Self {{ service: self.service.clone(), limits: self.limits }}
        }}
    }}

    impl<T> tonic::server::NamedService for {name}Server<T> {{
        const NAME: &'static str = SERVICE_NAME;
    }}

    impl<T, B> Service<http::Request<B>> for {name}Server<T>
    where
        T: {name},
        B: Body<Data = tonic::codegen::Bytes, Error: Into<StdError>> + Send + 'static,
    {{
        type Response = http::Response<tonic::body::Body>;
        type Error = Infallible;
        type Future = crate::server::Reply;

        fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {{
            Poll::Ready(Ok(()))
        }}

        fn call(&mut self, request: http::Request<B>) -> crate::server::Reply {{
            let service = self.service.clone();
            let call = crate::server::Call::new(request.map(tonic::body::Body::new), self.limits);
            match call.path() {{"#
        ),
    );
    for method in &service.methods {
        add(
            code,
            format!(
                r#"                "{path}" => call.{way}(|request| async move {{ service.{name}(request).await }}),"#,
                path = path(service, method),
                way = way(method),
                name = method.name,
            ),
        );
    }
    add(code, "                _ => call.unknown(),\n            }\n        }\n    }\n}".to_owned());
}

/// `PD` has its code in `pd_client` and `pd_server`.
fn module(service: &Service) -> String {
    service.name.to_lowercase()
}
