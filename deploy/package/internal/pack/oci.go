package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

const (
	indexType    = "application/vnd.oci.image.index.v1+json"
	manifestType = "application/vnd.oci.image.manifest.v1+json"
	configType   = "application/vnd.oci.image.config.v1+json"
	layerType    = "application/vnd.oci.image.layer.v1.tar+gzip"
)

// archive is the contents of a tar file.
type archive []entry

type entry struct {
	header   tar.Header
	contents []byte
}

// writeImages writes an OCI image layout with one index. It adds the manifest.json that Docker reads
// without containerd's image store. There a tag has one architecture, so each image gets its own.
func writeImages(out io.Writer, version, containerfile string, contexts []string) error {
	instructions, err := os.ReadFile(containerfile)
	if err != nil {
		return err
	}
	tag := strings.ReplaceAll(version, "+", "_")
	var layout archive
	var manifests, forDocker []object
	for _, context := range contexts {
		info, err := buildinfo.ReadFile(filepath.Join(context, "raftcask"))
		if err != nil {
			return err
		}
		im, err := buildImage(string(instructions), context)
		if err != nil {
			return err
		}
		var plain, packed bytes.Buffer
		zipper := gzip.NewWriter(&packed)
		if err := errors.Join(im.layer.write(io.MultiWriter(&plain, zipper)), zipper.Close()); err != nil {
			return err
		}
		arch := setting(info, "GOARCH")
		config := encode(object{"os": "linux", "architecture": arch, "config": im.config, "rootfs": object{"type": "layers", "diff_ids": []string{digest(plain.Bytes())}}})
		manifest := layout.addBlob(manifestType, encode(object{
			"schemaVersion": 2, "mediaType": manifestType,
			"config": layout.addBlob(configType, config), "layers": []object{layout.addBlob(layerType, packed.Bytes())},
		}))
		manifest["platform"] = object{"os": "linux", "architecture": arch}
		manifests = append(manifests, manifest)
		forDocker = append(forDocker, object{"Config": blobName(config), "Layers": []string{blobName(packed.Bytes())}, "RepoTags": []string{"raftcask:" + tag + "-" + arch}})
	}
	all := layout.addBlob(indexType, index(manifests...))
	all["annotations"] = object{"org.opencontainers.image.ref.name": tag, "io.containerd.image.name": "docker.io/library/raftcask:" + tag}
	layout.add("index.json", index(all))
	layout.add("oci-layout", encode(object{"imageLayoutVersion": "1.0.0"}))
	layout.add("manifest.json", encode(forDocker))
	return layout.write(out)
}

func index(manifests ...object) []byte {
	return encode(object{"schemaVersion": 2, "mediaType": indexType, "manifests": manifests})
}

func encode(v any) []byte {
	text, _ := json.Marshal(v) // never fails: v has only strings and numbers
	return text
}

func digest(contents []byte) string   { return fmt.Sprintf("sha256:%x", sha256.Sum256(contents)) }
func blobName(contents []byte) string { return fmt.Sprintf("blobs/sha256/%x", sha256.Sum256(contents)) }

func (a *archive) add(name string, contents []byte) {
	*a = append(*a, entry{tar.Header{Name: name, Mode: 0o644}, contents})
}

// addBlob returns the blob's descriptor.
func (a *archive) addBlob(mediaType string, contents []byte) object {
	a.add(blobName(contents), contents)
	return object{"mediaType": mediaType, "digest": digest(contents), "size": len(contents)}
}

func (a *archive) write(out io.Writer) error {
	w := tar.NewWriter(out)
	for _, e := range *a {
		e.header.Size = int64(len(e.contents))
		if err := w.WriteHeader(&e.header); err != nil {
			return err
		}
		if _, err := w.Write(e.contents); err != nil {
			return err
		}
	}
	return w.Close()
}
