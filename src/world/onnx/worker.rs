//! The process of a model.

use std::{
    io::{self, Read, Write},
    os::{fd::AsFd, unix::net::UnixStream},
    path::PathBuf,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use millpond_connectors::models::Values;
use millpond_core::record;
use ort::{session::Session, value::Tensor};

use super::Outputs;
use crate::world::os;

pub const COMMAND: &str = "run-model";
const LIBRARY: &str = "libonnxruntime.so";

/// Returns when the node closes the connection.
pub fn run(memory_bytes: libc::rlim_t) -> io::Result<()> {
    let limit = libc::rlimit { rlim_cur: memory_bytes, rlim_max: memory_bytes };
    // SAFETY: the only pointer is to a value that outlives the call.
    if unsafe {
        libc::setrlimit(libc::RLIMIT_DATA, &limit) != 0 || libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) != 0
    } {
        return Err(io::Error::last_os_error());
    }
    let (mut node, mut session) = (UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?), None);
    loop {
        let mut length = [0; 8];
        node.read_exact(&mut length)?;
        let mut message = vec![0; u64::from_le_bytes(length) as usize];
        node.read_exact(&mut message)?;
        let outputs = match &mut session {
            Some(session) => infer(session, &message),
            None => load(&message).map(|loaded| session = Some(loaded)).map(|()| Outputs::new()),
        };
        let response = record::encode(&outputs.map_err(|error| format!("{error:#}")));
        node.write_all(&[&(response.len() as u64).to_le_bytes()[..], &response].concat())?;
    }
}

fn load(model: &[u8]) -> Result<Session> {
    let packaged = [std::env::current_exe()?.with_file_name(LIBRARY), PathBuf::from("/usr/lib/millpond").join(LIBRARY)];
    let library = os::var("ORT_DYLIB_PATH").map(PathBuf::from).or(packaged.into_iter().find(|path| path.exists()));
    let runtime = ort::init_from(library.unwrap_or(LIBRARY.into()));
    let runtime = runtime.context("ONNX Runtime is missing: set ORT_DYLIB_PATH to its library")?;
    let builder = Session::builder(&runtime.with_telemetry(false).build()?)?;
    let session = builder.with_intra_threads(1).map_err(|error| anyhow!("{error}"))?.commit_from_memory(model)?;
    ensure!(session.inputs().len() == 1, "it has {} inputs instead of one", session.inputs().len());
    Ok(session)
}

fn infer(session: &mut Session, message: &[u8]) -> Result<Outputs> {
    let (rows, mut outputs) = (record::decode::<Vec<Vec<f32>>>(message)?, Outputs::new());
    // Many models are exported for exactly one row.
    let takes_one = session.inputs()[0].dtype().tensor_shape().is_some_and(|shape| shape.first() == Some(&1));
    for part in rows.chunks(if takes_one { 1 } else { usize::MAX }) {
        let input = Tensor::from_array(([part.len(), part[0].len()], part.concat()))?;
        for (name, value) in session.run(ort::inputs![input])? {
            let more = if let Ok((_, all)) = value.try_extract_tensor::<f32>() {
                Values::Floats(all.to_vec())
            } else if let Ok((_, all)) = value.try_extract_tensor::<i64>() {
                Values::Integers(all.to_vec())
            } else if let Ok((_, all)) = value.try_extract_strings() {
                Values::Texts(all)
            } else {
                bail!(
                    "the output `{name}` is not a tensor of float32, int64 or text; for scikit-learn, turn `zipmap` off"
                );
            };
            match (outputs.get_mut(name), more) {
                (Some(Values::Floats(all)), Values::Floats(more)) => all.extend(more),
                (Some(Values::Integers(all)), Values::Integers(more)) => all.extend(more),
                (Some(Values::Texts(all)), Values::Texts(more)) => all.extend(more),
                (_, first) => drop(outputs.insert(name.to_owned(), first)),
            }
        }
    }
    Ok(outputs)
}
